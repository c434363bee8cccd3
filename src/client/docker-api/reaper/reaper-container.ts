/** A reaper as docker's clients see it: a container with one published port. */
import { randomBytes } from "node:crypto";
import {
  CONTAINER_DEFAULTS,
  NETWORK_DEFAULTS,
  describeConfig,
  describeHostConfig,
} from "../containers/description-defaults.ts";
import { parseDurationMs } from "../../../domain/index.ts";
import type { ContainerConfig } from "../options/container-config.ts";
import type { Engine } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import { toDockerId, toImageId } from "../protocol/ids.ts";
import { toEnvironment } from "../options/sandbox-request.ts";
import { REAPER_HOST, Reaper } from "./reaper.ts";
import { listRemovables } from "./removables.ts";

export const REAPER_IMAGE_ID = toImageId("reaper");
const COMMAND = "docker-api";
const NEVER = "0001-01-01T00:00:00Z";
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

export class ReaperContainer {
  readonly id = randomBytes(32).toString("hex");
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly reaper: Reaper;
  readonly #config: ContainerConfig;
  readonly #createdMs: number;
  readonly #innerPort: number;
  #port: number | undefined;

  /** @throws DockerError */
  constructor(engine: Engine, name: string, config: ContainerConfig) {
    const { io } = engine;
    const env = toEnvironment(config.Env);
    const readTimeout = (variable: string, standard: string) => {
      const ms = parseDurationMs(env[variable] || standard, undefined, MAX_TIMEOUT_MS);
      if (ms === undefined)
        throw new DockerError(400, `${variable} must be a duration such as 10s`);
      return ms;
    };
    this.name = name || `reaper-${this.id.slice(0, 12)}`;
    this.labels = { "org.testcontainers.ryuk": "true", ...config.Labels };
    this.#config = config;
    this.#createdMs = io.clock.now();
    this.#innerPort = Number(env["RYUK_PORT"]) || 8080;
    this.reaper = new Reaper({
      clock: io.clock,
      list: () => listRemovables(engine),
      warn: (text) => io.err(`warning: ${this.name}: ${text}\n`),
      sessionId: /^(?:reaper_|testcontainers-ryuk-)(.+)$/.exec(name)?.[1],
      timeouts: {
        connectionMs: readTimeout("RYUK_CONNECTION_TIMEOUT", "60s"),
        reconnectionMs: readTimeout("RYUK_RECONNECTION_TIMEOUT", "10s"),
      },
    });
  }

  get isRunning(): boolean {
    return this.#port !== undefined;
  }

  get status(): string {
    return this.isRunning ? "running" : "created";
  }

  /** Clients wait for the last word. */
  get log(): string {
    return this.isRunning ? "docker-api serves this reaper itself. Started!\n" : "";
  }

  async start(): Promise<void> {
    const { PortBindings = {} } = this.#config.HostConfig;
    const [binding] = PortBindings[`${this.#innerPort}/tcp`] ?? PortBindings[this.#innerPort] ?? [];
    this.#port = await this.reaper.start(Number(binding?.HostPort) || 0);
  }

  inspect() {
    const [Created, port] = [new Date(this.#createdMs).toISOString(), `${this.#innerPort}/tcp`];
    return {
      ...CONTAINER_DEFAULTS,
      Id: this.id,
      Name: `/${this.name}`,
      Created,
      Path: COMMAND,
      Args: [],
      Image: REAPER_IMAGE_ID,
      State: {
        Status: this.status,
        Running: this.isRunning,
        Paused: false,
        Restarting: false,
        OOMKilled: false,
        Dead: false,
        Pid: 0,
        ExitCode: 0,
        Error: "",
        StartedAt: this.isRunning ? Created : NEVER,
        FinishedAt: NEVER,
      },
      Mounts: [],
      Config: {
        ...describeConfig(this.#config),
        Tty: false,
        ExposedPorts: { [port]: {} },
        Labels: this.labels,
      },
      HostConfig: describeHostConfig(this.#config),
      NetworkSettings: {
        ...NETWORK_DEFAULTS,
        Ports: this.isRunning
          ? { [port]: [{ HostIp: REAPER_HOST, HostPort: String(this.#port) }] }
          : {},
        Networks: {
          bridge: { NetworkID: toDockerId("bridge"), IPAddress: "", Gateway: REAPER_HOST },
        },
      },
    };
  }

  summarize() {
    const { Id, Name, HostConfig, NetworkSettings } = this.inspect();
    const port = {
      IP: REAPER_HOST,
      PrivatePort: this.#innerPort,
      PublicPort: this.#port,
      Type: "tcp",
    };
    return {
      Id,
      Names: [Name],
      Image: this.#config.Image,
      ImageID: REAPER_IMAGE_ID,
      Command: COMMAND,
      Created: Math.floor(this.#createdMs / 1_000),
      Ports: this.isRunning ? [port] : [],
      Labels: this.labels,
      State: this.status,
      Status: this.isRunning ? "Up" : "Created",
      HostConfig: { NetworkMode: HostConfig.NetworkMode },
      NetworkSettings: { Networks: NetworkSettings.Networks },
      Mounts: [],
    };
  }
}
