/** Shortens lists of exposed ports, in which docker has one key for each port of a range. */
import { listPorts } from "../../sandboxes/port-range.ts";

type Keys = Readonly<Record<string, unknown>>;

const PROTOCOLS = ["tcp", "udp", "sctp"];
const HIGHEST_PORT = 65_535;
/** Shorter runs save little. */
const MIN_RUN_LENGTH = 10;

/** @returns runs such as `10000-20000/udp`, and the keys outside them */
export function extractPortRuns(keys: Keys): { runs: string[]; rest: Keys } {
  const rest = new Map(Object.entries(keys));
  const runs: string[] = [];
  const starts = [...rest.keys()].flatMap((key) => {
    const [, number, protocol = ""] = /^([1-9]\d*)\/(\w+)$/.exec(key) ?? [];
    const first = Number(number);
    const isStart =
      PROTOCOLS.includes(protocol) && (first === 1 || !rest.has(`${first - 1}/${protocol}`));
    return isStart ? [{ first, protocol }] : [];
  });
  for (const { first, protocol } of starts) {
    let last = first;
    while (last < HIGHEST_PORT && rest.has(`${last + 1}/${protocol}`)) last++;
    if (last - first + 1 < MIN_RUN_LENGTH) continue;
    runs.push(`${first}-${last}/${protocol}`);
    for (let port = first; port <= last; port++) rest.delete(`${port}/${protocol}`);
  }
  return { runs, rest: Object.fromEntries(rest) };
}

/** @throws Error for more ports than exist, which another user of the project could have stored */
export function expandPortRuns(runs: readonly string[]): Keys {
  let count = 0;
  return Object.fromEntries(
    runs.flatMap((run) => {
      const [range = "", protocol] = run.split("/");
      const ports = listPorts(range);
      count += ports.length;
      if (count > PROTOCOLS.length * HIGHEST_PORT || !PROTOCOLS.includes(protocol ?? ""))
        throw new Error("the stored runs of ports are invalid");
      return ports.map((port) => [`${port}/${protocol}`, {}]);
    }),
  );
}
