// Calls as text to copy: for the AWS CLI in a POSIX shell, for boto3, and for the AWS SDK for JavaScript.
// `target` is `{endpoint, region}`.

import { isScalingOperation } from "./scaling.js";

const joinWords = (name, separator) => name.replace(/(?<=.)[A-Z]/g, (letter) => separator + letter).toLowerCase();

const shellWord = (text) => (/^[\w.:/@,+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

export function cliCommands(calls, { endpoint, region }) {
  const where = `--endpoint-url ${shellWord(endpoint)} --region ${shellWord(region)}`;
  const command = (words, input, service = "dynamodb") =>
    [`aws ${service} ${words}`, ...Object.entries(input).map(option), where].join(" \\\n  ");
  const commands = calls.flatMap(({ operation, input }, position) => {
    const mustWait = position < calls.length - 1 && ["CreateTable", "UpdateTable"].includes(operation);
    const wait = mustWait ? [command("wait table-exists", { TableName: input.TableName })] : [];
    const service = isScalingOperation(operation) ? "application-autoscaling" : "dynamodb";
    return [command(joinWords(operation, "-"), input, service), ...wait];
  });
  const note = hasBinary(calls) ? "# Binary values are in base64, as version 2 of the AWS CLI reads them.\n" : "";
  return `${note}${commands.join("\n\n")}\n`;
}

export function pythonCode(calls, { endpoint, region }) {
  const dialect = { true: "True", false: "False", indent: "    ", binary: (text) => `base64.b64decode("${text}")` };
  const statements = calls.map(({ operation, input }) => {
    const members = Object.entries(input).map(([name, value]) => `    ${name}=${literal(value, dialect, "    ")},\n`);
    return `answer = client.${joinWords(operation, "_")}(\n${members.join("")})\nprint(answer)\n`;
  });
  const client = `client = boto3.client("dynamodb", endpoint_url=${JSON.stringify(endpoint)}, region_name=${JSON.stringify(region)})\n`;
  return [`${hasBinary(calls) ? "import base64\n" : ""}import boto3\n`, client, ...statements].join("\n");
}

export function javascriptCode(calls, { endpoint, region }) {
  const dialect = {
    true: "true",
    false: "false",
    indent: "  ",
    binary: (text) => `Buffer.from("${text}", "base64")`,
    // Written plainly, this name would set the object's prototype.
    name: (name) => (name === "__proto__" ? '["__proto__"]' : JSON.stringify(name)),
  };
  return [
    'import { DynamoDB } from "@aws-sdk/client-dynamodb";\n',
    `const client = new DynamoDB({ endpoint: ${JSON.stringify(endpoint)}, region: ${JSON.stringify(region)} });\n`,
    ...calls.map(
      ({ operation, input }) =>
        `console.log(await client.${operation[0].toLowerCase()}${operation.slice(1)}(${literal(input, dialect, "")}));\n`,
    ),
  ].join("\n");
}

function option([name, value]) {
  const flag = joinWords(name, "-");
  if (typeof value === "boolean") return value ? `--${flag}` : `--no-${flag}`;
  const text = typeof value === "object" ? JSON.stringify(value) : String(value);
  // The CLI would take a value that begins with a dash for the next option.
  return `--${flag}${text.startsWith("-") ? "=" : " "}${shellWord(text)}`;
}

/** An attribute that is merely called B holds an object, never a string. */
const isBinary = (name, value) =>
  (name === "B" && typeof value === "string") || (name === "BS" && Array.isArray(value));

const hasBinary = (value) =>
  typeof value === "object" &&
  Object.entries(value).some(([name, member]) => isBinary(name, member) || hasBinary(member));

function literal(value, dialect, margin, isBytes = false) {
  if (typeof value === "boolean") return dialect[value];
  if (typeof value !== "object") return isBytes ? dialect.binary(value) : JSON.stringify(value);
  const inner = margin + dialect.indent;
  const members = Object.entries(value).map(([name, member]) => {
    const text = literal(member, dialect, inner, isBytes || isBinary(name, member));
    return Array.isArray(value) ? text : `${(dialect.name ?? JSON.stringify)(name)}: ${text}`;
  });
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const line = open + members.join(", ") + close;
  return line.length <= 72
    ? line
    : `${open}\n${members.map((member) => `${inner}${member},\n`).join("")}${margin}${close}`;
}
