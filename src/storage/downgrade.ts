/**
 * Keeps the previous release from opening a catalog in which it would do harm. That release checks
 * only the row `schema`, and prints its value when it refuses. So the row lists the obstacles while
 * there are any. It changes in the same batch as they do, which makes it right after a crash too.
 */
import {
  hasCopyOptions,
  hasStorageOptions,
  type ClusterConfig,
  type JobRecord,
  type SandboxInfo,
  type TemplateRecord,
} from "../domain/index.ts";
import { jsonCodec } from "./codec.ts";
import type { Database, Operation } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceKey, spaceRange } from "./spaces.ts";

export const SCHEMA_KEY = spaceKey(SPACES.meta, "schema");
/** Version of the catalog as a whole: raised when an older release could never work with it. */
export const CATALOG_SCHEMA = 1;

interface Obstacle {
  readonly name: string;
  /** Start of the keys of its rows. */
  readonly prefix: string;
  /** Matches the text of every such row, so that most others need not be parsed. */
  readonly sign: RegExp;
  readonly isIn: (row: never) => boolean;
}

const SANDBOXES = spaceKey(TABLE_SPACES.sandbox, "");

/** Each comment says what the previous release would do. */
const OBSTACLES: readonly Obstacle[] = [
  {
    // Serves every request without a token.
    name: "access tokens",
    prefix: spaceKey(TABLE_SPACES.setting, "access-tokens-required"),
    sign: /true/,
    isIn: (row: unknown) => row === true,
  },
  {
    // Lets every token without a project run their templates and snapshots, and mixes their names.
    name: "projects",
    prefix: spaceKey(SPACES.entry, "cluster\0project-"),
    sign: /"project":\{/,
    isIn: (row: { value?: ClusterConfig }) => row.value?.["project"] !== undefined,
  },
  {
    // Fails wherever it reads their steps.
    name: "jobs that copy with a symbolic mode or parents",
    prefix: spaceKey(SPACES.entry, "job\0"),
    sign: /"(chmod|parents)":/,
    isIn: (row: { value?: JobRecord }) => hasCopyOptions(row.value?.build),
  },
  {
    // Quarantines them as damaged, and never agrees with its peers again.
    name: "jobs of builds from steps",
    prefix: spaceKey(SPACES.entry, "job\0"),
    sign: /"BUILD"/,
    isIn: (row: { value?: JobRecord }) => row.value?.operation === "BUILD",
  },
  {
    // Quarantines them as damaged.
    name: "jobs with on_demand or expire_after_s",
    prefix: spaceKey(SPACES.entry, "job\0"),
    sign: /"(on_demand|expire_after_s)":/,
    isIn: (row: { value?: JobRecord }) => hasStorageOptions(row.value?.request),
  },
  {
    // Copies them to every node, and can't start their replicas.
    name: "on-demand templates",
    prefix: spaceKey(SPACES.entry, "template\0"),
    sign: /"on_demand":/,
    isIn: (row: { value?: TemplateRecord }) => row.value?.on_demand === true,
  },
  {
    // Makes replicas in which the command does not run.
    name: "templates with a start command",
    prefix: spaceKey(SPACES.entry, "template\0"),
    sign: /"start":/,
    isIn: (row: { value?: TemplateRecord }) =>
      row.value?.request.containers?.some((one) => one?.start?.command !== undefined) === true,
  },
  {
    // Deletes them with their memory and disk.
    name: "paused sandboxes",
    prefix: SANDBOXES,
    sign: /"PAUSED"/,
    isIn: (row: SandboxInfo) => row.status === "PAUSED",
  },
  {
    // Takes them for paused, so that no use wakes them and their timeouts stand still.
    name: "sleeping sandboxes",
    prefix: SANDBOXES,
    sign: /"asleep_since":/,
    isIn: (row: SandboxInfo) => row.asleep_since !== undefined,
  },
  {
    // Stops them without flushing the volumes.
    name: "sandboxes with volumes",
    prefix: SANDBOXES,
    sign: /"volumes":/,
    isIn: (row: SandboxInfo) => (row.volumes ?? []).length > 0,
  },
  {
    // Runs them although another node may take over their checkpoints.
    name: "durable sandboxes",
    prefix: SANDBOXES,
    sign: /"durable":/,
    isIn: (row: SandboxInfo) => row.durable === true,
  },
  {
    // Writes to them although another node may take over their copies.
    name: "volumes with copies",
    prefix: spaceKey(SPACES.entry, "cluster\0owner-volume-"),
    sign: /"is_current":true/,
    isIn: () => true,
  },
  {
    // Runs a copy that another node may own.
    name: "moves that are not settled",
    prefix: spaceKey(TABLE_SPACES.setting, "move/"),
    sign: /"move_id":/,
    isIn: () => true,
  },
  {
    // Has no filter for them.
    name: "sandboxes with network rules",
    prefix: SANDBOXES,
    sign: /"network":/,
    isIn: ({ network }: SandboxInfo) =>
      [network?.allow_out, network?.deny_out].some((rules = []) => rules.length > 0),
  },
];

const WITH = `${CATALOG_SCHEMA} with `;
const ADVICE = ": install the newer release again";
/** Rows `obstacle/KEY` index the obstacles, so that a start need not search for them. */
const INDEX = spaceRange(SPACES.meta, "obstacle/");

function formatSchemaMarker(names: Iterable<string>): number | string {
  const list = [...new Set(names)].sort().join(", ");
  return list === "" ? CATALOG_SCHEMA : `${WITH}${list}${ADVICE}`;
}

/** Reports whether this release can work with a catalog that has the value in its row `schema`. */
export function isKnownSchema(schema: unknown): boolean {
  if (typeof schema !== "string") return typeof schema === "number" && schema <= CATALOG_SCHEMA;
  const named = OBSTACLES.map(({ name }) => name).filter((name) => schema.includes(name));
  return schema === formatSchemaMarker(named);
}

function obstacleIn(operation: Operation): string | undefined {
  if (operation.type === "del") return undefined;
  const { key, value } = operation;
  const parse = () => JSON.parse(value.slice(value.indexOf(":") + 1)) as never;
  return OBSTACLES.find(
    ({ prefix, sign, isIn }) => key.startsWith(prefix) && sign.test(value) && isIn(parse()),
  )?.name;
}

const put = (key: string, value: unknown): Operation => ({
  type: "put",
  key,
  value: jsonCodec.encode(value),
});

/** Reads the names of the obstacles, by the keys of their rows. */
async function readIndex(database: Database): Promise<Map<string, string>> {
  const index = new Map<string, string>();
  for await (const page of database.pages(INDEX)) {
    for (const [key, text] of page) {
      const found = OBSTACLES.find(({ name }) => text.includes(name));
      if (found !== undefined) index.set(key.slice(INDEX.gte.length), found.name);
    }
  }
  return index;
}

/** Wraps the database so that its row `schema` follows the obstacles. Batches must not overlap. */
export function guardDowngrade(database: Database): Database {
  let index: Map<string, string> | undefined;
  const batch: Database["batch"] = (operations, options) => {
    if (index === undefined) {
      return readIndex(database).then((read) => {
        index = read;
        return batch(operations, options);
      });
    }
    const marks: Operation[] = [];
    for (const operation of operations) {
      const name = obstacleIn(operation);
      if (name === index.get(operation.key)) continue;
      if (name === undefined) index.delete(operation.key);
      else index.set(operation.key, name);
      const key = INDEX.gte + operation.key;
      marks.push(name === undefined ? { type: "del", key } : put(key, name));
    }
    if (marks.length === 0) return database.batch(operations, options);
    marks.push(put(SCHEMA_KEY, formatSchemaMarker(index.values())));
    return database.batch([...operations, ...marks], options);
  };
  const open = (): Promise<void> => {
    // The catalog reopens after a failed batch, which may or may not be on the disk.
    index = undefined;
    return database.open();
  };
  return { ...database, open, batch };
}
