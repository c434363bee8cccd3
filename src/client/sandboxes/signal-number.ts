/**
 * Reads a signal for a guest. The numbers are those of Linux, whatever system this client runs on.
 */
import { InvalidArgumentError } from "commander";

const NAMES =
  `HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT
  STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`.split(/\s+/);
const [RTMIN, RTMAX] = [34, 64];

function findNumber(name: string): number {
  if (/^\d+$/.test(name)) return Number(name);
  if (/^RTMIN(\+\d+)?$/.test(name)) return RTMIN + Number(name.slice("RTMIN".length));
  return NAMES.indexOf(name) + 1;
}

export function signalNumber(text: string): number {
  const number = findNumber(text.toUpperCase().replace(/^SIG/, ""));
  if (number >= 1 && number <= RTMAX) return number;
  throw new InvalidArgumentError(`must be a name such as HUP, or a number from 1 to ${RTMAX}.`);
}
