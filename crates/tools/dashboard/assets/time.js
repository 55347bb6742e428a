// Durations and times for people.

/** `0.3 s`, `12 s`, `5 min`, `3 h`, `2 days`. @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, ms) / 1000;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
}

/** A duration that ticks or is an upper bound: whole seconds, rounded up. @param {number} ms */
export function seconds(ms) {
  const whole = Math.ceil(Math.max(0, ms) / 1000);
  return whole < 120 ? `${whole} s` : whole < 7200 ? `${Math.floor(whole / 60)} min ${whole % 60} s` : duration(ms);
}

const TIME = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** The local time, with the day unless that is today. @param {number} unixMs */
export function clock(unixMs) {
  if (!Number.isFinite(unixMs)) return "unknown time";
  const isToday = new Date(unixMs).toDateString() === new Date().toDateString();
  return isToday ? TIME.format(unixMs) : `${DAY.format(unixMs)} ${TIME.format(unixMs)}`;
}

/** Members write a time as `21:30:41 UTC`; the page shows local time everywhere. @param {string} text @param {string} [at] that time */
export function withLocalTime(text, at) {
  return at ? text.replace(/\d\d:\d\d:\d\d UTC/, clock(Date.parse(at))) : text;
}

/** The same for a sentence whose times have no date. @param {string} text */
export function inLocalTime(text) {
  const today = new Date().toISOString().slice(0, 10);
  return text.replace(/([01]\d|2[0-3]):[0-5]\d:[0-5]\d UTC/g, (time) => TIME.format(Date.parse(`${today}T${time.slice(0, 8)}Z`)));
}
