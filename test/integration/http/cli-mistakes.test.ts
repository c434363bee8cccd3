/** Natural mistakes lead to the right command, and the help agrees with the parsers. */
import type { Command } from "commander";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KNOWN_COMMANDS, KNOWN_OPTIONS, NOUNS } from "../../../src/cli/mistakes/known-mistakes.ts";
import { listChildren, suggestCommands } from "../../../src/cli/mistakes/suggestions.ts";
import { commandPath, findChild, findCommand } from "../../../src/cli/kit/command-tree.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { addLocal, findLeaves, parse, type Leaf } from "./cli-commands.ts";

let shell: CliShell;
let leaves: Leaf[];
let program: Command;

beforeAll(async () => {
  shell = await openCliShell();
  leaves = (await findLeaves(shell)).filter(({ calledAs }) => calledAs === "templatecenter");
  program = leaves.find(({ path }) => path.length === 1)!.command.parent!;
});
afterAll(() => shell.close());

const run = (line: string | string[]) => shell.run(line, "", { extend: addLocal });
const listSuggested = (text: string): string[] =>
  [...text.matchAll(/^ {2}templatecenter (.*?)(?: +#.*)?$/gm)].map((match) => match[1]!);

describe("an unknown command", () => {
  test.each([
    ["status", ["ps", "daemon status", "cluster status", "doctor"]],
    ["stats shop", ["sandbox stats [SANDBOXES]"]],
    ["--data-dir stats commit shop", ["tpl commit [SANDBOX]"]],
    ["resize", ["sandbox resize SANDBOX", "volume resize NAME SIZE"]],
    ["clone shop", ["fork SANDBOX"]],
    ["load -i saved.tar", ["pull docker-archive:FILE", "import BUNDLE"]],
    ["image save web", ["tpl export TEMPLATE -o FILE"]],
    ["image ls", ["images"]],
    ["image rm web", ["tpl delete [TEMPLATES]"]],
    ["image pull nginx", ["pull [IMAGES]"]],
    ["container ls -a", ["ps"]],
    ["container kill shop", ["kill SANDBOXES"]],
    ["system df", ["storage"]],
    ["compose up -d", ["docker-api --socket FILE --detach"]],
    ["sbx connect shop", ["exec -it SANDBOX sh"]],
    ["sandbox commit shop", ["tpl commit [SANDBOX]"]],
    ["node drain a", ["cluster drain [NODE]"]],
    ["node join", ["cluster join TOKEN [REST]"]],
    ["volume inspect data", ["volume info NAME"]],
    ["volume snapshot remove a b", ["volume snapshot delete VOLUME NAMES"]],
    ["token rm ci", ["token revoke TOKEN"]],
    ["tag web stable", ["tag promote TAG TEMPLATE"]],
    ["volumes", ["volume list"]],
    ["list secrets", ["secret list"]],
    ["job rm 1", []],
    ["volume kill data", []],
  ])("`%s` leads to %j", async (line, commands) => {
    const { code, err } = await run(line);
    expect([code, listSuggested(err)]).toEqual([2, commands]);
    expect(err).toMatch(/^error: unknown command '[a-z ]+'\nhint: /);
  });

  test.each([
    ["rnu", "(Did you mean run?)"],
    ["biuld", "(Did you mean build?)"],
    ["vol ls", "(Did you mean volume?)"],
    ["audit verfy", "(Did you mean verify?)"],
    ["reset-all", "hint: list the commands: templatecenter --help"],
    ["scout", "hint: list the commands: templatecenter --help"],
    ["snapshot shop", "hint: the commands of 'snapshot' are: create, list, "],
    ["login", "`docker login`"],
  ])("`%s` says: %s", async (line, text) => {
    expect((await run(line)).err).toContain(text);
  });

  test("gets advice whenever it is a subcommand without its noun", () => {
    const verbs = listChildren(program)
      .flatMap(listChildren)
      .map((command) => command.name());
    expect(verbs.length).toBeGreaterThan(100);
    expect(verbs.filter((verb) => !suggestCommands(program, program, verb))).toEqual([]);
  });

  test("leads only to commands that exist, with options and arguments that they take", () => {
    for (const line of [...KNOWN_COMMANDS.values()].flatMap(({ commands }) => commands)) {
      const command = findCommand(program, line.split(" "));
      expect(
        leaves.some((leaf) => leaf.command === command),
        line,
      ).toBe(true);
      const words = line
        .replace("-it", "-i -t")
        .split(" ")
        .slice(commandPath(command).split(" ").length);
      let count = words.length;
      for (const flag of words.filter((word) => /^-./.test(word))) {
        const options = [...command.options, ...program.options];
        const option = options.find(({ long, short }) => [long, short].includes(flag));
        expect(option, line).toBeDefined();
        count -= option!.required ? 2 : 1;
      }
      const known = command.registeredArguments;
      expect(count, line).toBeGreaterThanOrEqual(known.filter((one) => one.required).length);
      expect(count, line).toBeLessThanOrEqual(known.length);
    }
    expect([...NOUNS.values()].filter((noun) => !findChild(program, noun))).toEqual([]);
    const flags = leaves.flatMap(({ command }) => command.options.map(({ long }) => long));
    for (const { beside, note } of KNOWN_OPTIONS.values())
      expect(flags).toEqual(expect.arrayContaining(`${beside} ${note}`.match(/--[a-z-]+/g)!));
  });
});

test.each([
  ["run --gpus all web", 125, "hint: sandboxes get no devices of the host"],
  ["run --net=lan web", 125, "error: unknown option '--net'\nhint: use --network"],
  ["run --rm=true web", 125, "error: --rm takes no value"],
  ["build --cpus 2", 2, "hint: use --cpu, in millicores"],
  ["ps -z", 2, "hint: list the options: templatecenter ps --help"],
  ["ps shop", 2, "templatecenter ps --filter name=NAME"],
  ["fork shop 3", 2, "templatecenter fork web --count 25"],
  ["tpl create-from-image nginx", 2, "--image nginx"],
  ["tpl create-from-image --image a --cpu 2", 0, "for whole processors, write --cpu 2000"],
  [
    "sandbox run web -m 2",
    2,
    "-m must be a size from 128Mi to 64Gi, such as 512Mi or 2g; a bare number is MiB\n",
  ],
  ["sandbox resize sb-1 --memory 2", 2, "a bare number is MiB\n"],
  ["sandbox timeout sb-1 never", 2, "1h30m, or none\n"],
  ["run --sleep-after off web", 125, "1h30m, or never\n"],
  ["project create a --max-memory unlimited", 2, "2g, or none\n"],
])("`%s` exits with %i and says: %s", async (line, code, text) => {
  expect(await run(line)).toMatchObject({ code, err: expect.stringContaining(text) as string });
});

test("every command answers a surplus argument with a hint", async () => {
  for (const { command, path } of leaves) {
    if (command.registeredArguments.some(({ variadic }) => variadic)) continue;
    const { code, err } = await run([
      ...path,
      ...command.registeredArguments.map(() => "1"),
      "surplus",
    ]);
    expect([code, err], path.join(" ")).toEqual([2, expect.stringMatching(/^error: .*\nhint: /s)]);
    expect(err).toContain(`templatecenter ${path.join(" ")} `);
  }
});

test.each([
  "create KEY s3cret",
  "create KEY s3cret --host a.test",
  "create KEY=s3cret --host a.test",
  "create KEY --value=s3cret",
  "create KEY --value s3cret",
  "create KEY -s3cret",
  "update KEY s3cret",
  "update KEY=s3cret",
])("`secret %s` names standard input, and neither prints nor sends the value", async (line) => {
  const { code, out, err } = await run(`secret ${line}`);
  expect([code, err]).toEqual([2, expect.stringContaining("on standard input or with --file")]);
  expect(out + err + JSON.stringify(shell.fixture.service.calls)).not.toContain("s3cret");
});

test("`images NAME` lists the templates of a name, a pattern or an image", async () => {
  const id = `${shell.fixture.service.templates[0]!.template_id}\n`;
  for (const name of ["web", "w*", "registry.example/web"])
    expect(await run(`images -q ${name}`)).toEqual({ code: 0, out: id, err: "" });
  expect(await run("images -q other")).toEqual({ code: 0, out: "", err: "" });
  expect((await run("images ls")).err).toContain("list them all: templatecenter images\n");
});

test.each(["fork", "pause", "resume", "unpause"])(
  "`%s` works without `sandbox`, and completes sandboxes",
  async (verb) => {
    const { sandbox_id } = shell.fixture.service.sandboxes[0]!;
    const long = await run(`sandbox ${verb} ${sandbox_id}`);
    expect(await run(`${verb} ${sandbox_id}`)).toEqual({ ...long, code: 0 });
    expect((await run(["__complete", verb, ""])).out).toContain(sandbox_id);
  },
);

describe("the help", () => {
  test("has each option of a long list in exactly one group of the section Options", () => {
    // The daemon's options follow its configuration file.
    for (const { command, path } of leaves.filter((leaf) => leaf.path[0] !== "daemon")) {
      const options = command.createHelp().visibleOptions(command);
      if (options.length < 15) continue;
      const help = command.helpInformation();
      expect(help, path.join(" ")).not.toMatch(/^( Other options:|Options:\n {2}-)/m);
      const section = help.split(/\n(?=\S)/).find((part) => part.startsWith("Options:"));
      expect(section?.match(/^ {2}-/gm), path.join(" ")).toHaveLength(options.length);
    }
  });

  test("of run begins with the forms of an image and the common options", async () => {
    const [start] = (await run("run --help")).out.split("\n Command:");
    expect(start).toMatch(
      /builtin:busybox.*oci:DIR.*docker-archive:FILE\n.*\nOptions:\n Common options:\n {2}--name /s,
    );
    expect(start).toMatch(/--env .*--volume .*--cpus .*--cpu\s+1000/s);
  });

  test("of each size names the unit that its parser gives a bare number", () => {
    const sizes = leaves.flatMap(({ command }) => [
      ...command.options.filter(({ flags, hidden }) => flags.endsWith("<size>") && !hidden),
      ...command.registeredArguments.filter((argument) => argument.name() === "size"),
    ]);
    expect(sizes.length).toBeGreaterThan(30);
    for (const size of sizes) {
      const unit = /(?:a bare number is|, in) (b|MiB|GiB)/.exec(size.description)?.[1];
      expect(unit, size.name()).toBeDefined();
      // Without a parser, the text goes to `parseSizeBytes` as it is.
      if (size.parseArg === undefined) expect(unit, size.name()).toBe("GiB");
      else expect(parse(size, "2"), size.name()).toBe(parse(size, `2${unit!}`));
    }
  });
});
