// @ts-check
// Asks the cluster which statement decides a request.

import { explainInput, isDenied } from "../core/access.js";
import { link } from "../core/routes.js";
import { field, form, submitButton, textArea, textInput } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { fill, h } from "../ui/dom.js";
import { badge, card, dataTable, muted, pageHeader } from "../ui/parts.js";
import { loaded, notice } from "../ui/states.js";

/**
 * @typedef {import("../core/access.js").Question} Question
 * @typedef {{client: import("../api/client.js").Client, signal: AbortSignal}} Session
 */

const LAYERS = {
  identity: "identity-based policy",
  resource: "resource-based policy",
  boundary: "permissions boundary",
  session: "session policy",
};
const OUTCOMES = {
  applies: "Applies",
  delegates: "Delegates to the account's identity policies",
  otherAction: "The action does not match",
  otherPrincipal: "The principal does not match",
  otherResource: "The resource does not match",
  conditionsFail: "A condition fails",
};

/** @param {import("../app.js").Page} page */
export function accessPage(page) {
  const question = { principal: "", action: "", resource: "", context: "" };
  for (const name of Object.keys(question)) question[name] = page.parameters.get(name) ?? "";
  const output = h("div.slot");
  const run = () => {
    history.replaceState(null, "", link(["access"], question));
    fill(output, explanation(page, { ...question }));
  };
  const context = textArea({ value: question.context, oninput: ({ target }) => (question.context = target.value) });
  const fields = h(
    "div.padded.stack",
    field("Principal", textInput(question, "principal"), "The ARN of a user or role. Leave it empty for yourself."),
    field("Action", textInput(question, "action", { placeholder: "dynamodb:GetItem" })),
    field("Resource", textInput(question, "resource"), "An ARN, or * for an action without a resource."),
    field("Condition keys", context, "One KEY=VALUE per line, such as dynamodb:LeadingKeys=alice."),
    h("div.actions", submitButton("Explain")),
  );
  if (question.action) run();
  const header = pageHeader("Access", muted("Why a request is allowed or denied"));
  return [header, form("form.card", run, fields), output];
}

/**
 * A dialog keeps the input that led to the denial.
 * @param {Session} session
 * @param {Question} question
 */
export function explainDenial(session, question) {
  openDialog({
    title: `Access to ${question.action}`,
    kind: "wide",
    body: explanation(session, question),
    extras: h("a.button", { href: link(["access"], question) }, "Edit the request"),
  });
}

/**
 * @param {Session} session
 * @param {Question} question
 */
function explanation({ client, signal }, question) {
  return loaded(signal, async () => {
    const input = explainInput(question);
    const own = await client.callerArn();
    const principal = question.principal.trim() || own;
    // The cluster stores no sessions. It knows the caller's from the token, and of others only the role.
    const RoleName = principal !== own && /:assumed-role\/([^/]+)\//.exec(principal)?.[1];
    try {
      if (RoleName) input.PolicySourceArn = await client.query("iam", "GetRole", { RoleName }, "Arn", signal);
      else if (principal !== own) input.PolicySourceArn = principal;
      const report = JSON.parse(await client.query("iam", "ExplainAccess", input, "Explanation", signal));
      return [RoleName && notice("info", "This explains the role, without session policies."), reportView(report)];
    } catch (error) {
      if (!isDenied(error)) throw error;
      const address = link(["access"], { ...question, principal: principal ?? "" });
      return notice(
        "warn",
        h("p", h("strong", "You may not see this explanation. "), error.message),
        h("p", "An administrator can open ", h("a", { href: address }, "this link"), "."),
      );
    }
  });
}

/** `report` is the `Report` of libs/iam/src/report.rs. */
function reportView(report) {
  const { decision, summary, decidedBy, layersWithoutAllow, missingContextKeys, statements, isRedacted } = report;
  const level = decision === "allowed" ? "good" : "bad";
  const condition = ({ key, operator, policyValues, requestValues }) => {
    const given = requestValues.length > 0 ? JSON.stringify(requestValues) : "no value";
    return h("div", h("code", `${key} ${operator} ${JSON.stringify(policyValues)}`), `: the request has ${given}`);
  };
  const row = ({ layer, policy, number, sid, effect, outcome, failedConditions }) => [
    [h("div.wrapped", policy), muted(LAYERS[layer] ?? layer)],
    sid ? `${number} (${sid})` : String(number),
    effect,
    decidedBy?.layer === layer && decidedBy.policy === policy && decidedBy.number === number
      ? badge("Decides", level)
      : h("div.wrapped", OUTCOMES[outcome] ?? outcome, failedConditions.map(condition)),
  ];
  return [
    notice(
      level,
      h("strong", summary),
      layersWithoutAllow.map((layer) => h("div", `Missing: an Allow in the ${LAYERS[layer] ?? layer}.`)),
      h("div.muted", `${report.principal} · ${report.action} · ${report.resource}`),
    ),
    missingContextKeys.length > 0 &&
      notice("warn", `These condition keys are missing, and may change the decision: ${missingContextKeys.join(", ")}`),
    isRedacted && notice("info", "Some values are hidden, because you may not read the resource's policy or tags."),
    statements.length > 0 &&
      card("Statements", null, dataTable(["Policy", "Statement", "Effect", "Outcome"], statements.map(row))),
  ];
}
