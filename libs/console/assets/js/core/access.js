// @ts-check
// Reads refusals, and prepares calls of `ExplainAccess`.

/**
 * @typedef {object} Question
 * @property {string} principal Empty for the caller.
 * @property {string} action
 * @property {string} resource
 * @property {string} [context] Lines of KEY=VALUE.
 * @typedef {{code?: string, message?: string}} Failure
 */

const BAD_KEY_CODES = ["ExpiredTokenException", "ExpiredToken", "UnrecognizedClientException", "InvalidClientTokenId"];

/** @param {Failure} [error] */
export const isDenied = (error) => ["AccessDeniedException", "AccessDenied"].includes(error?.code ?? "");

/** @param {Failure} [error] */
export const needsSignIn = (error) => BAD_KEY_CODES.includes(error?.code ?? "");

/**
 * Such a call is repeated only at the user's request, because each refusal is an event in the audit log.
 * @param {Failure} [error]
 */
export const isRefused = (error) => isDenied(error) || needsSignIn(error);

/**
 * @param {Failure} error
 * @returns {Question | undefined}
 */
export function deniedRequest(error) {
  const pattern = /User: (\S+) is not authorized to perform: (\S+) on resource: (\*|arn:\S+)/;
  const [, principal, action, resource] = (isDenied(error) && pattern.exec(error.message ?? "")) || [];
  return action ? { principal, action, resource } : undefined;
}

/**
 * @param {Question} question
 * @returns {Record<string, string>} The members of the call, without the principal.
 */
export function explainInput({ action, resource, context = "" }) {
  if (!action.trim()) throw new Error("Enter an action, such as dynamodb:GetItem.");
  if (!resource.trim()) throw new Error("Enter the ARN of the resource, or *.");
  /** @type {Record<string, string>} */
  const input = { ActionName: action.trim(), ResourceArn: resource.trim() };
  const lines = context.split(/\r?\n/).filter((line) => line.trim());
  for (const [position, line] of lines.entries()) {
    const [, key, value] = /^([^=]+)=(.*)$/s.exec(line) ?? [];
    if (!key) throw new Error(`Write KEY=VALUE in place of "${line}".`);
    input[`ContextEntries.member.${position + 1}.ContextKeyName`] = key.trim();
    input[`ContextEntries.member.${position + 1}.ContextKeyValues.member.1`] = value;
  }
  return input;
}
