/**
 * Interfaces that the HTTP layer needs from storage and daemon, and the context that its handlers
 * share.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Context, Hono, MiddlewareHandler } from "hono";
import type { Registry } from "prom-client";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import type { AwaitResponse } from "../../control/lifecycle/sandbox-traces.ts";
import { SecretKeys } from "../../control/secrets/secret-keys.ts";
import type { SandboxHistory } from "../../control/webhooks/sandbox-history.ts";
import type { UploadService } from "../../control/builds/uploads.ts";
import type { SignedFile } from "../../control/sandboxes/access/signed-files.ts";
import type {
  AccessToken,
  Backups,
  BucketService,
  Caller,
  Clock,
  Log,
  Services,
  Random,
  Tracer,
  WebhookService,
  Owned,
} from "../../../domain/index.ts";
import type { RetryIfBehind } from "../../control/records/catch-up.ts";

/** A response as stored for its Idempotency-Key. */
export interface StoredResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export interface IdempotencyPort {
  /** @throws AppError idempotency_mismatch, idempotency_in_progress */
  begin(
    key: string,
    bodyHash: string,
    /** See `findSharedAddress`. */
    address?: string,
  ): Promise<{ state: "new" } | { state: "replay"; answer: unknown }>;
  /** Lets `findOutcome` know of the request, even if it never finishes. */
  noteBegun(key: string, options: { readonly sync: boolean }): Promise<void>;
  /**
   * Tells what has become of the key's request, at any member.
   * @throws AppError idempotency_in_progress, idempotency_outcome_unknown, peer_unreachable
   */
  findOutcome(key: string): ReturnType<IdempotencyPort["begin"]>;
  finish(
    key: string,
    response: StoredResponse,
    project?: string,
    options?: { readonly sync: boolean },
  ): Promise<void>;
  /** Forgets the key of a failed request, so that it can be used again. */
  abandon(key: string): unknown;
}

/** A requested change and its result. Never contains a body or a secret. */
export interface AuditRow {
  readonly request_id: string;
  /** `socket`, `token:<name>` or `anonymous`. */
  readonly actor: string;
  /** Method and route pattern, such as `DELETE /v1/templates/{id}`. */
  readonly action: string;
  readonly subject: string;
  /** `ok` or the error code. */
  readonly result: string;
  readonly details: {
    /** Remote address or `unix`. */
    readonly from: string;
    /** HTTP status of the response. */
    readonly status: number;
    /** Node that has forwarded the request. */
    readonly via?: string;
    readonly token_id?: string;
    /** What the request called the subject, if that was not its id. */
    readonly name?: string;
    /** The file, or the program that was run. */
    readonly object?: string;
    /** Number of equal rejections that have no row of their own. */
    readonly repeated?: number;
  };
}

export interface AuditPort {
  append(row: AuditRow): Promise<unknown>;
}

export interface HealthCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
}

/** Results of the last health checks. Probes never access the disk. */
export interface HealthPort {
  live(): { readonly ok: boolean; readonly checks: readonly HealthCheck[] };
  ready(): { readonly ok: boolean; readonly checks: readonly HealthCheck[] };
}

export interface SandboxRelay {
  /** Holds back a sandbox's requests while it changes its node. */
  readonly gate?: {
    /** @returns a function to call at the request's end @throws AppError sandbox_unavailable */
    enter(idOrName: string): Promise<() => void>;
    /** The node to which a sandbox of this node has lately moved. */
    movedTo(idOrName: string): string | undefined;
  };
  /**
   * Undefined for a sandbox of this node, and for one that no node knows.
   * @throws AppError name_ambiguous, peer_unreachable
   */
  findNode(sandboxId: string): Promise<string | undefined>;
  /** Reports whether this node serves the deletion, because the object's own node is down. */
  deletesHere?(kind: "sandbox" | "volume", reference: string): boolean;
  /** Finds the owner of any node's sandbox in memory, without asking that node. */
  findOwner?(sandboxId: string): Owned | undefined;
  /** Finds the sandbox of another node with whose token the request was signed. */
  findSigner(signed: SignedFile): Promise<{ sandboxId: string; nodeId: string } | undefined>;
  /** Undefined for a volume of this node, and for one that no node knows. */
  findVolumeNode(name: string): Promise<string | undefined>;
  /** Whether that member is up, and serves its page through other nodes. */
  servesPage?(nodeId: string): boolean;
  /** Opens a connection to the node's API. @throws AppError peer_unreachable */
  connect(nodeId: string): Promise<Duplex>;
}

export interface AuthToken {
  readonly name: string;
  /** Lower-case hex SHA-256 of the token. */
  readonly sha256: string;
}

/** Tokens of the cluster, which come and go while the daemon runs. */
export interface IssuedTokens {
  /** True once a token was issued: requests over TCP need a token. */
  isRequired(): boolean;
  /** Also finds expired and revoked tokens. */
  find(sha256: string): AccessToken | undefined;
  /** False for a token that was revoked, has expired or is unknown, unless none is required. */
  isActive(tokenId: string): boolean;
  /** Absent where there are no projects. */
  isSuspended?(project: string): boolean;
  used(token: AccessToken): void;
}

export interface AuthConfig {
  /**
   * Tokens of the configuration, with the role admin. If there are none, and none was issued, the
   * users of the Unix socket need no token over TCP either.
   */
  readonly tokens: readonly AuthToken[];
  readonly issued?: IssuedTokens;
}

/** SHA-256 of whole artifacts as hex; blank for those whose bytes are not on this node. */
export interface ArtifactSums {
  /** Waits until the file was read. */
  getSum(digest: string): Promise<string>;
  /** Returns the sum if it is cached, and starts computing it otherwise. */
  known(digest: string): string;
}

export interface AppDeps {
  readonly services: Services;
  readonly idempotency: IdempotencyPort;
  readonly audit: AuditPort;
  readonly health: HealthPort;
  /** Finds and connects to the nodes of other sandboxes. Absent without other nodes. */
  readonly relay?: SandboxRelay;
  /** Absent without other nodes. */
  readonly retryIfBehind?: RetryIfBehind;
  /** Fetches what the other members know now. Absent without other nodes. */
  readonly catchUp?: () => Promise<void>;
  /** Access to processes, files and ports of this node's sandboxes. */
  readonly guests?: SandboxGuests;
  readonly tokenCipher?: TokenCipher;
  /** Both are absent when tracing is off. */
  readonly tracer?: Tracer;
  readonly awaitResponse?: AwaitResponse;
  readonly webhooks?: WebhookService;
  readonly sandboxHistory?: Pick<SandboxHistory, "find">;
  readonly backups?: Backups;
  /** Absent unless one is configured. */
  readonly bucket?: BucketService | undefined;
  /** Archives for builds. Absent where no steps run. */
  readonly uploads?: UploadService | undefined;
  /** Makes the daemon's part of a debug bundle. */
  readonly debugReport?: (includesOutput: boolean) => Promise<object>;
  readonly artifactSums?: ArtifactSums;
  /** Reads the CA that guests trust besides those of their image. Undefined without one. */
  readonly egressCa?: () => Promise<{ readonly name: string; readonly pem: string } | undefined>;
  /** Registry for the HTTP metrics, which `/metrics` prints. */
  readonly metrics: Registry;
  /** The status page, mounted at `/ui`, with the paths of its forms that upload files. */
  readonly ui?: Hono & {
    readonly uploadPaths?: readonly string[];
    /** Finds who is signed in with that Cookie header. */
    readonly findVisitor?: (cookies: string) => Caller | undefined;
  };
  readonly auth: AuthConfig;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly version: string;
  /** Host names that a Host header may contain, besides IP literals and `localhost`. */
  readonly allowedHosts: readonly string[];
}

/** Returns the services as a caller may see them. */
export type ServicesFor = (caller: Caller | undefined) => Services;

/** Passed to handlers: the dependencies, and the streams that end with the server. */
export interface RouteDeps extends AppDeps {
  readonly servicesFor: ServicesFor;
  /** Returns the dependencies for a request's handler, limited to what its caller may see. */
  readonly scope: <Deps extends RouteDeps>(deps: Deps, c: AppContext) => Deps;
  readonly streams: EventStreams;
  /** The text of openapi.json. */
  readonly document: () => string;
}

/** What a listener knows about the other end of a connection. */
export interface Peer {
  readonly listener: ListenerKind;
  /** A user of this host who may open the Unix socket. Checked over TCP, while no token exists. */
  readonly isSocketUser?: boolean;
}

/** The server sets the fields of `Peer`, @hono/node-server sets `incoming` and `outgoing`. */
export interface Bindings extends Partial<Peer> {
  readonly incoming?: IncomingMessage;
  readonly outgoing?: ServerResponse;
  /** Error with which the fast path has rejected the caller. */
  readonly authError?: Error;
}

export interface AppEnv {
  Bindings: Bindings;
  Variables: {
    requestId: string;
    /** `socket`, `token:<name>` or `anonymous`. */
    actor: string;
    caller: Caller;
    /** Id of the sandbox in the path, if the caller was checked against that sandbox. */
    sandboxId: string | undefined;
    /** Address of the caller, or `unix`. */
    from: string;
    /** The handler's error, for the audit row. */
    failure: unknown;
    /** The file, or the program that was run, for the audit row. */
    object: string;
    /** Id of what the request is about, for the audit row, if its path does not name it. */
    subject: string;
    /** The subject's name, for the audit row, if the path does not have it. */
    subjectName: string | undefined;
    /** The request's id as its client has written it, for the response. */
    givenId: string;
    /** Node that has forwarded the request. */
    via: string;
    /** Another node serves the request, and has it in its audit trail. */
    passedOn: boolean;
    /** The response is that of an earlier request with the same Idempotency-Key. */
    isReplayed: boolean | undefined;
    /** Keeps a move of the request's sandbox from waiting for the request. */
    leaveGate: (() => void) | undefined;
    /** The request's span, if it is traced. */
    span: string | undefined;
  };
}

export type AppContext = Context<AppEnv>;
export type AppMiddleware = MiddlewareHandler<AppEnv>;

/** `member`: another member has checked the caller, and forwards the request. */
export type ListenerKind = "tcp" | "unix" | "member";

/** Describes the caller whom the other member has checked. */
export const CALLER_HEADER = "x-templatecenter-caller";

/** Path below which E2B's API is served. */
export const E2B_BASE = "/e2b";
/** Path below which CubeSandbox's variant of that API is served. */
export const CUBE_API_BASE = "/cubeapi";

/** Carries the client's Host header to the node that serves the request. */
export const CLIENT_HOST_HEADER = "x-templatecenter-client-host";

/** `unix` if the request came through the unix socket. */
export const listenerKind = (c: AppContext): ListenerKind => c.env?.listener ?? "tcp";

export const toPeer = (bindings: Bindings | undefined): Peer => ({
  listener: bindings?.listener ?? "tcp",
  isSocketUser: bindings?.isSocketUser,
});

/** Address of the caller, or `unix` for the unix socket. */
export const callerAddress = (c: AppContext): string =>
  listenerKind(c) === "unix" ? "unix" : (c.env?.incoming?.socket.remoteAddress ?? "");

/* ---- event streams ------------------------------------------------------------------------ */

export interface EventFrame {
  readonly event: string;
  readonly data: unknown;
  readonly id?: string;
}

export interface EventSink {
  send(frame: EventFrame): void;
  /** Ends the stream after everything was sent. */
  end(): void;
}

export interface EventStreams {
  /** Aborted when the server stops. Handlers that hold a request must end it then. */
  readonly closing: AbortSignal;
  size(): number;
  /**
   * Responds with a stream. `start` sends the current state and subscribes; it returns a function
   * that unsubscribes.
   * @throws AppError too_many_requests above LIMITS.eventStreams, daemon_draining
   */
  open(c: AppContext, start: (sink: EventSink) => () => void): Response;
  closeAll(): void;
}

export type TokenCipher = Pick<SecretKeys, "encrypt" | "decrypt">;
