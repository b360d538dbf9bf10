// DynamoDB's numbers. They have 38 digits, more than a JavaScript number holds, so they stay text.

const DIGITS_MAX = 38;

/** The value is sign × 0.digits × 10^exponent. Undefined if the text is no number. */
function parse(text) {
  const match = /^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d+))?$/.exec(text);
  if (!match) return undefined;
  const [, sign, whole, fraction = "", power = "0"] = match;
  const all = whole + fraction;
  if (all === "") return undefined;
  const first = all.search(/[1-9]/);
  if (first < 0) return { sign: 0, digits: "", exponent: 0 };
  let end = all.length;
  while (all[end - 1] === "0") end -= 1;
  return { sign: sign === "-" ? -1 : 1, digits: all.slice(first, end), exponent: whole.length - first + Number(power) };
}

/** Why DynamoDB would refuse the text as a number, or undefined. */
export function numberProblem(text) {
  const number = parse(text);
  if (!number) {
    return /^[+-]?[\d.]*,[\d.,]+$/.test(text)
      ? "has a comma, which is ambiguous; write it like 1234.5"
      : "is not a number";
  }
  if (number.digits.length > DIGITS_MAX) return `has more than ${DIGITS_MAX} digits`;
  if (number.exponent > 126 || number.exponent < -129) return "is outside the range of 1E-130 to 9.9E+125";
  return undefined;
}

export function compareNumbers(leftText, rightText) {
  const [left, right] = [parse(leftText), parse(rightText)];
  if (left.sign !== right.sign) return left.sign - right.sign;
  const byDigits = Number(left.digits > right.digits) - Number(left.digits < right.digits);
  return left.sign * (left.exponent - right.exponent || byDigits);
}

/** The same text for all spellings of a number. */
export function numberIdentity(text) {
  const { sign, digits, exponent } = parse(text);
  return `${sign}:${digits}:${exponent}`;
}

export const numberSize = (text) => Math.ceil(parse(text).digits.length / 2) + 1;

/** Spells `+1`, `.5`, `1.` and `007` as JSON demands. */
export const jsonNumber = (text) =>
  text
    .replace(/^\+/, "")
    .replace(/^(-?)\./, "$10.")
    .replace(/^(-?)0+(?=\d)/, "$1")
    .replace(/\.(?!\d)/, "");
