/** What the routes of docker-api share. */
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import type { SandboxPolicy } from "../sandboxes/policy.ts";
import type { Attachment } from "./containers/attachments.ts";
import { ContainerWatch } from "./containers/container-watch.ts";
import { Containers } from "./containers/containers.ts";
import type { EngineEvents } from "./containers/engine-events.ts";
import { Exchange } from "./protocol/exchange.ts";
import { PublishedPorts } from "./containers/published-ports.ts";
import { ServedFolders } from "./containers/served-folders.ts";
import type { Signatures } from "./containers/signatures.ts";

export interface Engine {
  readonly io: CliIo;
  readonly client: Client;
  readonly version: string;
  readonly project: string | undefined;
  /** For containers and builds that choose none. */
  readonly size: { readonly cpus?: string; readonly memory?: string };
  readonly policy: SandboxPolicy;
  readonly containers: Containers;
  readonly signatures: Signatures;
  readonly folders: ServedFolders;
  readonly ports: PublishedPorts;
  readonly events: EngineEvents;
  readonly watch: ContainerWatch;
  /** Clients that have attached before the start, by the container's id. */
  readonly waiting: Map<string, Set<Attachment>>;
}

/** A result is sent as JSON. Without one, and without a response of its own, the status is 204. */
type Handler = (engine: Engine, call: Exchange, name: string) => unknown;

/** By `METHOD /path`, in which `*` stands for the name. */
export type EngineRoutes = Readonly<Record<string, Handler>>;
