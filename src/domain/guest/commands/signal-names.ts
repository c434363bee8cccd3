/** Signals of a guest. The numbers are those of Linux, whatever system the caller runs on. */
const NAMES =
  `HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT
  STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`.split(/\s+/);
const RTMIN = 34;
export const MAX_SIGNAL = 64;

function toNumber(name: string): number {
  if (/^\d+$/.test(name)) return Number(name);
  if (/^RTMIN(\+\d+)?$/.test(name)) return RTMIN + Number(name.slice("RTMIN".length));
  return NAMES.indexOf(name) + 1;
}

/** Reads a number, or a name with or without `SIG`. */
export function findSignalNumber(text: string): number | undefined {
  const number = toNumber(text.toUpperCase().replace(/^SIG/, ""));
  return number >= 1 && number <= MAX_SIGNAL ? number : undefined;
}
