// Manifests for `kubectl apply` and `operator apply`.

import { toHex, utf8 } from "./bytes.js";
import { sha256 } from "./sha256.js";
import { globalIndexes, isProvisioned } from "./table.js";
import { createTableInput, encryptionInput, recoveryInput } from "./table-calls.js";

/** The name of the scaling policies that the operator makes. */
const OPERATOR_POLICY = "stator-operator";

/** The members whose names in a manifest follow no rule. */
const SPELLINGS = { SSESpecification: "sseSpecification", SSEType: "sseType", KMSMasterKeyId: "kmsMasterKeyID" };

/** What `before` had and `table` lacks is turned off in words: the operator leaves alone what a manifest does not mention. */
export function tableManifest(table, before = table) {
  const spec = createTableInput(table);
  if (before.streamView && !table.streamView) spec.StreamSpecification = { StreamEnabled: false };
  if (before.isProtected) spec.DeletionProtectionEnabled = table.isProtected;
  if (before.tableClass !== table.tableClass) spec.TableClass = table.tableClass;
  if (before.encryption !== "master") spec.SSESpecification = encryptionInput(table);
  if (before.tags.length > 0) spec.Tags ??= [];
  if (before.ttlAttribute || table.ttlAttribute) {
    spec.TimeToLive = { AttributeName: table.ttlAttribute || before.ttlAttribute, Enabled: table.ttlAttribute !== "" };
  }
  if (before.recoveryDays !== null || table.recoveryDays !== null) spec.ContinuousBackups = recoveryInput(table);
  if (!isProvisioned(table)) {
    liftLimits(spec, before, table);
    for (const input of spec.GlobalSecondaryIndexes ?? []) {
      const isIt = ({ name }) => name === input.IndexName;
      liftLimits(input, before.indexes.find(isIt), table.indexes.find(isIt));
    }
  }
  const { AutoScaling, notes } = isProvisioned(table) ? autoScaling(table) : { notes: "" };
  return notes + manifest("Table", table.name, { ...spec, ...(AutoScaling && { AutoScaling }) });
}

/** `notes` are comments on what the operator cannot do. */
function autoScaling(table) {
  const notes = new Set();
  const range = (name, scaling) => {
    if (!scaling) return [];
    const { min, max, percent, policy } = scaling;
    if (!(Number.isInteger(percent) && percent >= 20 && percent <= 90)) {
      notes.add("# Not included: auto scaling without a whole target percent of 20 to 90.\n");
      return [];
    }
    if (policy && policy.name !== OPERATOR_POLICY)
      notes.add("# The operator does not take over auto scaling that others have set up. Turn that off first.\n");
    return [[name, { Minimum: min, Maximum: max, TargetPercent: percent }]];
  };
  const ranges = ({ capacity: { scaling } }) => [...range("Reads", scaling.read), ...range("Writes", scaling.write)];
  const members = ranges(table);
  const indexes = globalIndexes(table)
    .map((index) => Object.fromEntries([["IndexName", index.name], ...ranges(index)]))
    .filter(({ Reads, Writes }) => Reads || Writes);
  if (indexes.length > 0) members.push(["GlobalSecondaryIndexes", indexes]);
  return { AutoScaling: members.length > 0 && Object.fromEntries(members), notes: [...notes].join("") };
}

/** Of a table or an index. */
function liftLimits(input, before, after) {
  for (const [limit, member] of [
    ["readMax", "MaxReadRequestUnits"],
    ["writeMax", "MaxWriteRequestUnits"],
  ]) {
    if (before?.capacity[limit] && after.capacity[limit] === null) (input.OnDemandThroughput ??= {})[member] = -1;
  }
}

export const backupManifest = (input) => manifest("Backup", input.BackupName, input);

/** Kubernetes allows fewer names than DynamoDB. A name that had to change ends in a hash, so that two never become one. */
export function objectName(name) {
  const allowed = name
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, "-")
    .slice(0, 56)
    .replace(/^-|-$/g, "");
  return allowed === name ? name : `${allowed || "table"}-${toHex(sha256(utf8(name))).slice(0, 6)}`;
}

const manifest = (kind, name, spec) =>
  `${yamlLines({ apiVersion: "stator.dev/v1alpha1", kind, metadata: { name: objectName(name) }, spec }).join("\n")}\n`;

/** The resources spell the API's members with a small first letter. */
function yamlLines(value) {
  const isBlock = (member) => typeof member === "object" && Object.keys(member).length > 0;
  if (Array.isArray(value)) {
    return value.flatMap((member) =>
      (isBlock(member) ? yamlLines(member) : [scalar(member)]).map(
        (line, position) => (position === 0 ? "- " : "  ") + line,
      ),
    );
  }
  return Object.entries(value).flatMap(([member, content]) => {
    const name = SPELLINGS[member] ?? member[0].toLowerCase() + member.slice(1);
    return isBlock(content)
      ? [`${name}:`, ...yamlLines(content).map((line) => `  ${line}`)]
      : [`${name}: ${scalar(content)}`];
  });
}

/** Quotes whatever YAML 1.1 or 1.2 would read as something else, such as the type `N`, which is "no". */
function scalar(value) {
  const isPlain =
    typeof value === "string" &&
    /^[A-Za-z][\w./-]*$/.test(value) &&
    !/^(y|n|yes|no|on|off|true|false|null|inf|infinity|nan)$/i.test(value);
  if (isPlain) return value;
  return JSON.stringify(value).replace(
    /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
