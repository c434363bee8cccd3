/** Reads an engine's objects, and describes them without ids, addresses and times. */
import type { Engine } from "./engine.ts";

interface Inspected {
  readonly Id: string;
  readonly Name: string;
  readonly State: { Status: string; ExitCode: number; StartedAt: string };
  readonly HostConfig: { Tmpfs?: object };
  readonly Mounts: {
    Type: string;
    Name?: string;
    Source: string;
    Destination: string;
    RW: boolean;
  }[];
  readonly NetworkSettings: { Networks: object; Ports: Record<string, unknown> | null };
}

export async function readState(engine: Engine) {
  const listed = await engine.get<{ Id: string }[]>("/containers/json?all=1");
  const inspected = await Promise.all(
    listed.map(({ Id }) => engine.get<Inspected>(`/containers/${Id}/json`)),
  );
  const { Volumes } = await engine.get<{ Volumes: { Name: string }[] }>("/volumes");
  const networks = await engine.get<{ Name: string }[]>(
    "/networks?filters={%22type%22:{%22custom%22:true}}",
  );
  const hideId = (name: string) => name.replace(/^[0-9a-f]{64}$/, "anonymous");
  const containers = inspected.map(({ Id, Name, State, HostConfig, Mounts, NetworkSettings }) => ({
    name: Name.slice(1),
    status: State.Status,
    exitCode: State.ExitCode,
    /** Changes with each start. */
    run: `${Id} ${State.StartedAt}`,
    paths: Mounts.map(({ Destination }) => Destination).sort(),
    mounts: Mounts.map(
      (one) =>
        `${one.Destination}=${one.Type}:${hideId(one.Name ?? one.Source.replace(engine.workDir, "."))}${one.RW ? "" : ":ro"}`,
    ).sort(),
    networks: Object.keys(NetworkSettings.Networks).sort(),
    hasTmpfs: Object.keys(HostConfig.Tmpfs ?? {}).length > 0,
    isPublished: Boolean(NetworkSettings.Ports?.["80/tcp"]),
  }));
  return {
    containers: containers.sort((a, b) => (a.name < b.name ? -1 : 1)),
    volumes: Volumes.map(({ Name }) => hideId(Name)).sort(),
    networks: networks.map(({ Name }) => Name).sort(),
  };
}

export type EngineState = Awaited<ReturnType<typeof readState>>;
export type ContainerState = EngineState["containers"][number];

export const describeState = ({ containers, volumes, networks }: EngineState): string =>
  [
    ...containers.map((one) =>
      [one.name, one.status, one.exitCode, ...one.mounts, ...one.networks].join(" "),
    ),
    `volumes: ${volumes.join(" ")}`,
    `networks: ${networks.join(" ")}`,
  ].join("\n");
