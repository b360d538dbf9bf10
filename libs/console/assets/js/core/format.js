// Numbers, sizes and times for people.

const GROUPED = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

export const count = (number) => GROUPED.format(number ?? 0);

export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

const threeDigits = (number) =>
  String(number >= 100 ? Math.round(number) : Number(number.toPrecision(number < 1 ? 2 : 3)));

export function size(bytes = 0) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${threeDigits(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function rate(number) {
  if (number >= 1e6) return `${threeDigits(number / 1e6)}M`;
  return number >= 1e3 ? `${threeDigits(number / 1e3)}k` : threeDigits(number);
}

export function duration(seconds) {
  if (seconds === 0) return "0";
  if (seconds < 1e-3) return `${threeDigits(seconds * 1e6)} µs`;
  return seconds < 1 ? `${threeDigits(seconds * 1e3)} ms` : `${threeDigits(seconds)} s`;
}

/** For spans that can last hours. */
export function elapsed(seconds) {
  if (seconds < 60) return `${count(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 60
    ? `${minutes} min ${Math.floor(seconds % 60)} s`
    : `${count(Math.floor(minutes / 60))} h ${minutes % 60} min`;
}

export const percent = (share) => `${threeDigits(share * 100)}%`;

/** Seconds since 1970 as `2026-01-31 23:59:59`, in the browser's time zone. */
export function localDateTime(seconds) {
  const offset = new Date(seconds * 1000).getTimezoneOffset() * 60;
  return new Date((seconds - offset) * 1000).toISOString().slice(0, 19).replace("T", " ");
}

/** With the offset that applied at that time: `2026-01-31 23:59:59 UTC+01:00`. */
export function dateTime(seconds) {
  const minutes = -new Date(seconds * 1000).getTimezoneOffset();
  const offset = (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return `${localDateTime(seconds)} UTC${minutes === 0 ? "" : offset}`;
}

export const timeOfDay = (seconds) => dateTime(seconds).slice(11);

/** `NEW_AND_OLD_IMAGES` becomes `New and old images`. */
export const words = (constant) => constant[0] + constant.slice(1).toLowerCase().replaceAll("_", " ");

export const shorten = (text, lengthMax) => (text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text);

export const quoted = (text) => `“${shorten(text, 60)}”`;
