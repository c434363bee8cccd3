/** Passes the signals of this process on to a sandbox's main command. */
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { SIGNALLED } from "../../client/sandboxes/processes/remote-process.ts";

const SIGINT = 2;
/** A command may ignore Ctrl-C. After this many, the client leaves. */
const MAX_INTERRUPTS = 3;

/** Until the command runs, a signal ends the start. From then on it goes to the command. */
export function catchSignals(io: CliIo) {
  const leaving = new AbortController();
  let send: ((signal: number) => void) | undefined;
  let interrupts = 0;
  const release = io.catchSignals?.((number) => {
    if (number === SIGINT) interrupts++;
    if (send !== undefined && interrupts < MAX_INTERRUPTS) send(number);
    else leaving.abort(new ExitCode(SIGNALLED + number));
  });
  return {
    signal: leaving.signal,
    detach: () => leaving.abort(new ExitCode(0)),
    release: () => release?.(),
    forwardSignals: (to: (signal: number) => void) => {
      send = to;
      return () => void (send = undefined);
    },
  };
}
