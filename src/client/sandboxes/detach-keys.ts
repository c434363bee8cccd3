/** The keys with which a user leaves a command on a terminal running. */
import { InvalidArgumentError } from "commander";

/** @throws InvalidArgumentError */
export const parseDetachKeys = (text = ""): Buffer =>
  Buffer.from(
    (text || "ctrl-p,ctrl-q").split(",").map((key) => {
      if (!/^(ctrl-)?[ -~]$/.test(key))
        throw new InvalidArgumentError(`Invalid detach keys (${text}) provided`);
      return key.length === 1 ? key.charCodeAt(0) : key.charCodeAt(5) & 0x1f;
    }),
  );

/** Holds back the first keys until the next key shows whether they are meant for the command. */
export async function* untilDetachKeys(
  input: AsyncIterable<Uint8Array>,
  onDetach: () => void,
  wanted = parseDetachKeys(),
) {
  let held = Buffer.alloc(0);
  for await (const part of input) {
    const keys = Buffer.concat([held, part]);
    const at = keys.indexOf(wanted);
    let end = at >= 0 ? at : Math.max(0, keys.length - wanted.length + 1);
    while (at < 0 && !keys.subarray(end).equals(wanted.subarray(0, keys.length - end))) end++;
    if (end > 0) yield keys.subarray(0, end);
    if (at >= 0) return onDetach();
    held = keys.subarray(end);
  }
}
