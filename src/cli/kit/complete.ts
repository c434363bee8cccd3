/**
 * Completes half-typed command lines for shells. Commands, options and arguments come from the tree
 * of commands itself; ids and names come from the daemon, which must respond quickly.
 */
import type { Argument, Command, Option } from "commander";
import { JOB_STATUSES, TEMPLATE_STATUSES, qualifiedName } from "../../domain/core.ts";
import { createClient, findTarget, type ConnectionOptions } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import type { Client } from "../../client/api/client.ts";

/** Tells the shell to complete names of files. */
export const FILES = ":files";
/** Timeout for the daemon; short, because the shell blocks while the user types. */
const DAEMON_MS = 1_000;

interface Candidate {
  readonly value: string;
  readonly about: string;
}

/** The position of the cursor: in which command, and in which of its arguments or options. */
interface Cursor {
  readonly command: Command;
  /** Number of arguments before the cursor. */
  readonly args: number;
  /** The option whose value is being typed. */
  readonly option?: Option;
  readonly onlyArgs: boolean;
  readonly connection: ConnectionOptions;
}

const commandChain = (command: Command): readonly Command[] =>
  command.parent === null ? [command] : [command, ...commandChain(command.parent)];

const availableOptions = (command: Command): readonly Option[] =>
  commandChain(command).flatMap((command) => command.createHelp().visibleOptions(command));

const takesValue = (option: Option): boolean => option.required || option.optional;

/** Reads the words before the cursor, as the parser would. */
function findCursor(program: Command, typed: readonly string[]): Cursor {
  let cursor: Cursor = { command: program, args: 0, onlyArgs: false, connection: {} };
  for (let at = 0; at < typed.length; at++) {
    const word = typed[at] ?? "";
    const { command, args, onlyArgs } = cursor;
    if (!onlyArgs && word === "--") cursor = { ...cursor, onlyArgs: true };
    else if (!onlyArgs && word.startsWith("-")) {
      const [name = "", given] = word.split("=", 2);
      const option = availableOptions(command).find(({ long, short }) =>
        [long, short].includes(name),
      );
      if (option === undefined || !takesValue(option) || given === "") continue;
      const value = given ?? typed[++at];
      if (value === undefined) return { ...cursor, option };
      cursor = { ...cursor, connection: { ...cursor.connection, [option.attributeName()]: value } };
    } else {
      const child = command.commands.find(
        (command) => command.name() === word || command.aliases().includes(word),
      );
      cursor = child === undefined ? { ...cursor, args: args + 1 } : { ...cursor, command: child };
    }
  }
  return cursor;
}

/** Lists what can stand at the cursor, each with a description. */
async function candidatesAt(
  cursor: Cursor,
  word: string,
  io: CliIo,
): Promise<readonly Candidate[]> {
  const { command, option, args, onlyArgs } = cursor;
  if (option !== undefined) return valueCandidates(option, cursor, word, io);
  if (!onlyArgs && word.startsWith("-")) {
    return availableOptions(command).flatMap(({ long, short, description: about }) =>
      [long, word === "-" ? undefined : short].flatMap((value) =>
        value === undefined ? [] : [{ value, about }],
      ),
    );
  }
  const below = args > 0 ? [] : command.createHelp().visibleCommands(command);
  // `import` takes a file or a command: a typed letter decides.
  const isCommand = word !== "" && below.some((command) => command.name().startsWith(word));
  if (command.commands.length > 0 && (command.registeredArguments.length === 0 || isCommand)) {
    return below.map((command) => ({ value: command.name(), about: command.description() }));
  }
  const { registeredArguments: known } = command;
  const argument = known[args] ?? (known.at(-1)?.variadic === true ? known.at(-1) : undefined);
  return argument === undefined ? [] : valueCandidates(argument, cursor, word, io);
}

/** `--template-id <id>` and `<templates...>` are both about templates. */
function parameterNames(parameter: Option | Argument): string {
  if ("long" in parameter)
    return `${/[<[](.*)[>\]]/.exec(parameter.flags)?.[1] ?? ""} ${parameter.long ?? ""}`;
  return parameter.name();
}

async function valueCandidates(
  parameter: Option | Argument,
  cursor: Cursor,
  word: string,
  io: CliIo,
): Promise<readonly Candidate[]> {
  if (parameter.argChoices !== undefined)
    return parameter.argChoices.map((value) => ({ value, about: "" }));
  const words = parameterNames(parameter);
  if (/\b(file|files|dir|folder|path|pem|source|target)\b/.test(words)) {
    return [{ value: FILES, about: "" }];
  }
  if (/\bstatus\b/.test(words)) {
    const isJob = cursor.command.parent?.name() === "job";
    return (isJob ? JOB_STATUSES : TEMPLATE_STATUSES).map((value) => ({ value, about: "" }));
  }
  const resource = RESOURCES.find(({ pattern }) => pattern.test(words));
  if (resource === undefined) return [];
  return (await fetchItems(io, cursor.connection, (client) => resource.list(client, word))).flatMap(
    (item) => resource.candidates(item, word),
  );
}

type Item = Readonly<Record<string, unknown>>;

interface Resource {
  readonly pattern: RegExp;
  list(client: Client, word: string): Promise<{ items: Item[] }>;
  candidates(item: Item, word: string): readonly Candidate[];
}

const stringField = (item: Item, field: string): string => {
  const value = item[field];
  return typeof value === "string" ? value : "";
};

/** Offers names, and ids where there is no name or where the user has begun to type an id. */
const byName =
  (id: string, ...about: readonly string[]) =>
  (item: Item, word: string): readonly Candidate[] => {
    const name = stringField(item, "display_name");
    const known = stringField(item, id);
    const described = about.map((field) => stringField(item, field)).join(" ");
    const ofId = { value: known, about: `${name} ${described}`.trim() };
    if (name === "") return [ofId];
    const ofName = { value: name, about: described };
    return word !== "" && known.startsWith(word) ? [ofName, ofId] : [ofName];
  };

const byId =
  (id: string, ...about: readonly string[]) =>
  (item: Item): readonly Candidate[] => [
    {
      value: stringField(item, id),
      about: about.map((field) => stringField(item, field)).join(" "),
    },
  ];

/** The first resource that matches the name of an argument or option supplies its values. */
const RESOURCES: readonly Resource[] = [
  {
    pattern: /\bsandbox(es)?\b/,
    list: (client) => client.call("GET /v1/sandboxes", { query: { cluster: true } }),
    candidates: (item) => [
      ...byId("name", "status", "template_id")(item),
      ...byId("sandbox_id", "status", "template_id")(item),
    ],
  },
  {
    pattern: /\bsnapshots?\b/,
    list: (client) => client.call("GET /v1/snapshots", { query: { limit: 100 } }),
    candidates: byId("snapshot_id", "display_name", "status"),
  },
  {
    pattern: /\btemplates?\b/,
    // Sandboxes also start from snapshots, which have no unique names.
    list: (client, word) =>
      client.call("GET /v1/templates", {
        query: { limit: 200, kind: word.startsWith("snap") ? "snapshot" : "template" },
      }),
    candidates: byName("template_id", "status", "image_info"),
  },
  {
    pattern: /\bjob\b/,
    list: (client) => client.call("GET /v1/jobs", { query: { limit: 50 } }),
    candidates: byId("job_id", "operation", "status"),
  },
  {
    pattern: /\bnode\b/,
    list: (client) => client.call("GET /v1/nodes"),
    candidates: byId("node_id", "driver"),
  },
  {
    pattern: /\bartifact\b/,
    list: (client) => client.call("GET /v1/artifacts"),
    candidates: byId("artifact_id", "source_image_ref"),
  },
  {
    pattern: /\btag\b/,
    list: (client) => client.call("GET /v1/tags"),
    candidates: byId("name", "template_id"),
  },
];

/**
 * Gives an item of a project the name `PROJECT/NAME`, because to the operator the bare name means
 * another object. A token may be that project's own, so over TCP the bare name is offered as well.
 */
function withProjectNames(item: Item, isOperator: boolean): Item[] {
  const project = stringField(item, "project");
  const field = "display_name" in item ? "display_name" : "name";
  const name = stringField(item, field);
  if (project === "" || name === "" || name.includes("/")) return [item];
  const qualified = { ...item, [field]: qualifiedName(project, name) };
  return isOperator ? [qualified] : [item, qualified];
}

/** Returns nothing when the daemon is down, slow, or returns an error. */
async function fetchItems(
  io: CliIo,
  from: ConnectionOptions,
  list: (client: Client) => Promise<{ items: Item[] }>,
): Promise<readonly Item[]> {
  const late = new AbortController();
  const timer = io.clock.after(DAEMON_MS, () => late.abort());
  try {
    const target = await findTarget(io, from);
    const client = createClient(target, late.signal);
    try {
      const { items } = await list(client);
      const isOperator = target.socketPath !== undefined;
      return items.flatMap((item) => withProjectNames(item, isOperator));
    } finally {
      client.close();
    }
  } catch {
    return [];
  } finally {
    timer.cancel();
  }
}

/**
 * Completes the last of these words, which may be blank.
 * @returns lines of value, tab and description; or only `:files`
 */
export async function complete(
  program: Command,
  given: readonly string[],
  io: CliIo,
): Promise<string[]> {
  // Bash takes `--node=a` for three words.
  const words = given.filter((word, at) => word !== "=" || at === given.length - 1);
  const last = words.at(-1) ?? "";
  const [, option = "", value] = /^(--[\w-]+=)(.*)$/.exec(last) ?? [];
  const typed = option === "" ? words.slice(0, -1) : [...words.slice(0, -1), option.slice(0, -1)];
  const word = value ?? (last === "=" ? "" : last);
  const found = await candidatesAt(findCursor(program, typed), word, io);
  if (found.some((candidate) => candidate.value === FILES)) return [`${FILES}\n`];
  // Several builds may have one name; the first is the newest.
  const byValue = new Map(found.toReversed().map((candidate) => [candidate.value, candidate]));
  return [...byValue.values()]
    .toReversed()
    .filter((candidate) => candidate.value !== "" && candidate.value.startsWith(word))
    .map((candidate) => `${option}${candidate.value}\t${candidate.about.replaceAll("\t", " ")}\n`);
}
