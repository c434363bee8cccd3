/** Dependencies of the status page, and the context of its routes. */
import type { ServerResponse } from "node:http";
import type { Context } from "hono";
import type {
  ApiRequest,
  ApiRoute,
  ToCommandLine,
  Caller,
  Clock,
  Log,
  Services,
  Random,
  Role,
  SignIns,
} from "../../domain/index.ts";
import type { PageContext, PageView } from "../frame/layout.ts";
import type { Session } from "../frame/session.ts";
import type { Access } from "../frame/access.ts";
import type { Measure } from "../live/measurements.ts";
import type { CallOptions, Visitor } from "../frame/visitor.ts";

export interface UploadForm {
  /** The fields before the first file. */
  readonly fields: Readonly<Record<string, string>>;
  /** The first file's content. Undefined if no file was chosen. */
  readonly file: AsyncGenerator<Uint8Array> | undefined;
  /** Yields every file, in place of `file`. Read each to its end before the next. */
  readonly files: () => AsyncGenerator<{ name: string; content: AsyncGenerator<Uint8Array> }>;
  /** Reads the rest, so that the browser finishes sending and reads the response. */
  readonly close: () => Promise<void>;
}

/** The API, used on behalf of a visitor. */
export interface PageApi {
  /** @throws AppError peer_unreachable */
  send(
    request: ApiRequest,
    call: CallOptions & { caller: Caller; from: string },
  ): Promise<Response>;
  /** Returns the role that the route needs, if the caller lacks it. */
  findMissingRole(caller: Caller, route: ApiRoute): Role | undefined;
}

/** WebSockets for terminals and logs. */
export interface SandboxSockets {
  /** Returns an address that can be opened once, and soon. */
  prepare(plan: {
    readonly caller: Caller;
    readonly from: string;
    readonly sandboxId: string;
    /** Without it, the socket carries the log. */
    readonly terminal?: {
      readonly columns: number;
      readonly rows: number;
      readonly shell?: string;
    };
  }): string;
}

export interface UiDependencies {
  readonly nodeId: string;
  /** Returns the services, limited to what the caller may see. */
  readonly servicesFor: (caller: Caller) => Services;
  readonly api: PageApi;
  /** Absent if no command line has started the daemon. */
  readonly toCommandLine?: ToCommandLine | undefined;
  readonly signIns: SignIns;
  /** Reads a form with files up to its first file. @throws AppError invalid_request */
  readonly openForm: (request: Request) => Promise<UploadForm>;
  readonly sandboxSockets: SandboxSockets;
  readonly version: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Aborted when all streams have to end. */
  readonly signal?: AbortSignal;
}

export interface UiEnv {
  Bindings: {
    readonly outgoing?: ServerResponse;
    /** Present if the page's own stream makes the request, for the visitor who has opened it. */
    readonly update?: {
      readonly caller: Caller | undefined;
      readonly from: string;
      readonly take: (view: PageView) => void;
    };
  };
  Variables: {
    session: Session;
    requestId: string;
    access: Access;
    visitor: Visitor;
    /** Set by the HTTP layer. Absent if the page is served alone. */
    actor?: string;
    caller?: Caller;
    from?: string;
    failure?: unknown;
    /** The request was forwarded to the API, which writes its row in the audit trail. */
    passedOn?: boolean;
  };
}
export type UiContext = Context<UiEnv>;

/** Shared by all routes. */
export interface Ui extends UiDependencies {
  readonly measure: Measure;
  /** Shows the text once, on the next page that the visitor loads. */
  notify(c: UiContext, text: string): void;
  pageContext(c: UiContext): PageContext;
  /** Declares that a form posts files to the path, so that the server does not limit its size. */
  uploadPath<Path extends string>(path: Path): Path;
  show(c: UiContext, view: PageView, status?: number): Promise<Response>;
}
