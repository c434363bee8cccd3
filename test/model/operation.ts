/** How an operation tells the test what to send, and the model what to expect. */
import type { Row } from "../support/daemon.ts";
import type { Dice } from "../support/dice.ts";
import type { Api, RequestParts } from "./client.ts";
import type { Cluster } from "./cluster.ts";
import { isVisible, OPERATOR, OWNERS, type Model, type Objects, type Tables } from "./model.ts";
import type { Need } from "./space.ts";

export interface Context {
  readonly model: Model;
  readonly dice: Dice;
  /** The chosen one of the operation's routes. */
  readonly route: string;
  /** The node that gets the request. */
  readonly node: string;
  /** A key for a new object. */
  readonly newKey: string;
  /** The key of the object to work on; by default the operation chooses. */
  readonly subject?: string;
  /** The owner makes the request, because a procedure relies on its success. */
  readonly isByOwner?: boolean;
}

/** Error codes of which the response must have one. Without a code, the request must succeed. */
export type Refusals = readonly (string | false)[];

/** A request that takes effect at one moment, and can therefore run beside another. */
export interface Action<Result = unknown> {
  readonly caller: string;
  readonly subject?: string;
  readonly detail?: string;
  /** Keys of other objects that the action changes, or only needs. */
  readonly changes?: readonly (string | undefined)[];
  readonly uses?: readonly (string | undefined)[];
  readonly need?: Need;
  /** The code of a refusal for space after which the nodes complete the action by themselves. */
  readonly outlasts?: string;
  /** Under a limit that concerns the need: reads what the cluster may decide otherwise then. */
  readonly follow?: (api: Api, model: Model) => Promise<void>;
  send(api: Api, cluster: Cluster): Promise<Result>;
  refusals(model: Model): Refusals;
  apply(model: Model, result: Result): void;
}

/** What a procedure can do. */
export interface Runner {
  readonly cluster: Cluster;
  /** Each action replaces the model, so keep no part of it across `perform`. */
  readonly model: Model;
  /** If space or quota is refused, it lifts the limits and repeats the operation. */
  perform(operation: Operation, subject?: string): Promise<void>;
  /** Like `perform`, but the operation may be refused, or may not apply to the subject. */
  attempt(operation: Operation, subject: string): Promise<void>;
  /** If the work gets a refusal that its need justifies, it lifts the limits and repeats it. */
  withRoom<T>(need: Need, work: () => Promise<T>): Promise<T>;
  /** Like `awaitAgreement`, for work in the background that may wait until the limits are lifted. */
  awaitWithRoom(need: Need, kind: string, compare: () => Promise<string[]>): Promise<void>;
  /** Reports whether a limit may keep work from its need. */
  isShort(need: Need): boolean;
  check(): Promise<void>;
}

/** Several requests or a fault. A procedure runs alone, and changes the model itself. */
export interface Procedure {
  readonly subject?: string;
  readonly detail?: string;
  /** Only makes the procedure more likely while a limit may refuse that. */
  readonly need?: Need;
  run(runner: Runner): Promise<void>;
}

export interface Operation {
  readonly name: string;
  /** How often the operation is drawn, relative to the others. */
  readonly weight: number;
  /** Routes with one meaning, of which each use takes one. */
  readonly routes: readonly string[];
  /** Further routes that change state, which the operation sends as well. */
  readonly alsoSends?: readonly string[];
  /** A second, equal request changes nothing more, so a daemon may be killed during the first. */
  readonly isRepeatable?: boolean;
  /** The model cannot tell what a simultaneous operation on the same objects must do. */
  readonly isExclusive?: boolean;
  /** Returns undefined if the operation has nothing to work on. */
  plan(context: Context): Action | Procedure | undefined;
}

export type Dialect = "v1" | "e2b" | "cubeapi" | "cube";
export const toDialect = (route: string) => route.split("/")[1] as Dialect;
export const isSdkRoute = (route: string): boolean => /^\w+ \/(e2b|cubeapi)\//.test(route);

/** Returns the route in E2B's API and in CubeAPI. */
export const sdkRoutes = (method: string, path: string): string[] =>
  ["/e2b", "/cubeapi"].map((base) => `${method} ${base}${path}`);

interface ObjectAction<Item, Result>
  extends RequestParts, Pick<Action, "changes" | "uses" | "need" | "outlasts" | "follow"> {
  readonly detail?: string;
  /** By default the route is sent with `params`, which default to the object's id. */
  send?(api: Api, cluster: Cluster): Promise<Result>;
  refusals?(object: Item, model: Model): Refusals;
  apply(object: Item, model: Model, result: Result): void;
}

interface ObjectOperation<Item, Result> extends Omit<Operation, "plan"> {
  /** The objects that the operation is tried on. */
  accepts?(object: Item, context: Context): boolean;
  /** The objects for which it should succeed. The others are chosen rarely. */
  prefers?(object: Item, model: Model): boolean;
  /** By default the owner calls, and sometimes the operator or another project. */
  readonly caller?: "owner" | "operator";
  plan(object: Item, context: Context): ObjectAction<Item, Result> | undefined;
}

/** Chooses one of the objects, or the subject of the context if it is among them. */
export function chooseObject<Item extends { key: string }>(
  { dice, subject }: Context,
  objects: readonly Item[],
): Item | undefined {
  // The dice are used in either case, so that a replay with a subject makes the same choices.
  const drawn = dice.pick(objects);
  return subject === undefined ? drawn : objects.find(({ key }) => key === subject);
}

/** Returns a function that defines operations on one existing object of the table. */
export const operationsOn =
  <Table extends keyof Objects>(table: Table, ...notFound: string[]) =>
  <Result = Row>(operation: ObjectOperation<Objects[Table], Result>): Operation => ({
    ...operation,
    plan(context): Action<Result> | undefined {
      const { model, dice, route } = context;
      const read = (tables: Tables): Record<string, Objects[Table]> => tables[table];
      const takesAny = dice.below(8) === 0 || context.subject !== undefined;
      const candidates = Object.values(read(model))
        .filter((one) => operation.accepts?.(one, context) ?? true)
        .filter((one) => takesAny || (operation.prefers?.(one, model) ?? true));
      const object = chooseObject(context, candidates);
      const action = object && operation.plan(object, context);
      if (object === undefined || action === undefined) return undefined;
      const { key, id, project } = object;
      // A project cannot name the operator's volume: the name means its own.
      const isByOwner = context.isByOwner || (table === "volumes" && project === OPERATOR);
      const anybody = dice.below(6) === 0 && !isByOwner ? dice.pick(OWNERS) : project;
      const caller = { owner: project, operator: OPERATOR, anybody }[operation.caller ?? "anybody"];
      const held = model.sandboxes[key];
      return {
        caller,
        subject: key,
        detail: action.detail ?? JSON.stringify(action.body),
        changes: [...(action.changes ?? []), held?.volume],
        uses: [...(action.uses ?? []), held?.source],
        need: action.need,
        outlasts: action.outlasts,
        follow: action.follow,
        send: (api, cluster) =>
          action.send?.(api, cluster) ?? api.send<Result>(route, { params: [id], ...action }),
        refusals(now) {
          const current = read(now)[key];
          if (current === undefined || !isVisible(caller, current)) return notFound;
          if (caller !== OPERATOR && caller !== project) return ["forbidden"];
          return action.refusals?.(current, now) ?? [];
        },
        apply: (now, result) => action.apply(read(now)[key]!, now, result),
      };
    },
  });

export const onSandbox = operationsOn("sandboxes", "sandbox_not_found");
export const onSource = operationsOn("sources", "template_not_found", "snapshot_not_found");
export const onVolume = operationsOn("volumes", "volume_not_found");

/** For an action after which everything must be as before. */
export const changeNothing = (): void => undefined;
