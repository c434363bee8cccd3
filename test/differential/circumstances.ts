/** Names the facts about a command's surroundings on which an accepted difference depends. */
import type { EngineState } from "./engine-state.ts";

export function withCircumstances(
  line: string,
  { containers, networks: all }: EngineState,
): string {
  const named = containers.filter(({ name }) => new RegExp(` ${name}\\b`).test(line));
  const paused = containers.filter(({ status }) => status === "paused");
  const removesNetwork = (name: string) =>
    name !== "bridge" && (line.endsWith(`network rm ${name}`) || line.includes("network prune"));
  const peer = containers.find(({ name }) => line.includes(`//${name}/`));
  const shared = peer?.networks.filter((network) => named[0]?.networks.includes(network));
  const joined = / network connect (\S+)/.exec(line)?.[1];
  const facts = {
    "missing network": joined !== undefined && !all.includes(joined),
    "only the bridge": shared?.join() === "bridge",
    paused: named.some((one) => paused.includes(one)),
    tmpfs: named.some(({ hasTmpfs }) => hasTmpfs),
    "file in read-only bind": named.some(
      ({ mounts, paths }) => mounts.includes("/host=bind:./host:ro") && paths.includes("/host/env"),
    ),
    "paused volume": paused.some(({ mounts }) => mounts.some((mount) => mount.includes("=volume"))),
    "stopped member": containers.some(
      ({ name, status, networks }) =>
        /created|exited/.test(status) &&
        (networks.some(removesNetwork) ||
          (line.includes("compose down") &&
            !name.startsWith("p-") &&
            networks.includes("p_default"))),
    ),
  };
  return [
    line,
    ...Object.entries(facts).flatMap(([name, holds]) => (holds ? `[${name}]` : [])),
  ].join(" ");
}
