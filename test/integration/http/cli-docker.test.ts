/** Lists, id prefixes, help and the options that docker has, against the fake service. */
import type { Command } from "commander";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { registerLocal } from "../../../src/cli/host/local.ts";
import { separateArguments } from "../../../src/cli/kit/separate-arguments.ts";
import { ageText } from "../../../src/cli/lists/print.ts";
import { realRandom } from "../../../src/system/random.ts";
import { AppError } from "../../../src/domain/index.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { aSandbox } from "../../support/fake-http-service.ts";
import { realClock } from "../../support/real-clock.ts";

const SHOP = "sb-abcdef111111111111111111";
const DONE = "sb-abcdef122222222222222222";
const HEX = "sb-999999333333333333333333";
let shell: CliShell;

beforeEach(async () => {
  shell = await openCliShell();
  const created_at = new Date(realClock.now() - 2.5 * 3_600_000).toISOString();
  const end = { reason: "exited", exit_code: 3, at: created_at } as const;
  const common = { created_at, started_by: "socket" };
  shell.fixture.service.sandboxes.splice(
    0,
    Infinity,
    aSandbox({ ...common, sandbox_id: SHOP, name: "shop", labels: { team: "a", tier: "1" } }),
    aSandbox({ ...common, sandbox_id: DONE, status: "STOPPED", end, labels: { team: "a" } }),
    aSandbox({ ...common, sandbox_id: HEX, name: "abcdef12", started_by: "ci", ports: {} }),
  );
});
afterEach(() => shell.close());

/** The fake service has a volume of every name. */
function removeVolumes(): void {
  shell.fixture.service.services.volumes.get = () =>
    Promise.reject(new AppError("volume_not_found"));
}

const out = async (line: string, ...last: string[]) =>
  (await shell.run([...line.split(" "), ...last])).out;
const ids = async (line: string) => (await out(line)).split("\n").filter(Boolean).sort();
const calls = (wanted: string) => shell.fixture.service.calls.filter(({ name }) => name === wanted);

describe("lists", () => {
  it("show names, owner and age, and on a terminal short ids", async () => {
    const { out: table } = await shell.run("ps -a", "", { terminal: true });
    expect(table.split("\n")).toEqual([
      "ID               NAME      TEMPLATE  STATUS       NODE    OWNER   AGE  PORTS",
      "sb-abcdef122222  -         web       STOPPED (3)  node-a  socket  2h   -",
      "sb-abcdef111111  shop      web       RUNNING      node-a  socket  2h   80->127.0.0.1:40080",
      "sb-999999333333  abcdef12  web       RUNNING      node-a  ci      2h   -",
      "",
    ]);
    expect(await out("ps")).toContain(SHOP);
  });

  it.each([
    ["sandbox ls", "SANDBOX_ID"],
    ["tpl ls", "TEMPLATE_ID"],
    ["snapshot ls", "SNAPSHOT_ID"],
    ["job ls", "JOB_ID"],
    ["volume ls", "NAME"],
  ])("of %s keep the released table for scripts", async (line, first) => {
    expect(await out(line)).toMatch(new RegExp(`^${first} .* CREATED_AT`));
    expect((await shell.run(line, "", { terminal: true })).out).toMatch(/^.* OWNER +AGE/);
  });

  it.each([
    ["ps -q", [SHOP, HEX]],
    ["ps -aq", [SHOP, HEX, DONE]],
    ["ps -q -f status=exited", [DONE]],
    ["ps -aq -f label=team=a -f label=tier", [SHOP]],
    ["ps -q -f name=sho -f name=abc", [SHOP, HEX]],
    ["ps -q -f ancestor=registry.example/web:1 -f owner=ci", [HEX]],
    ["sandbox ls -q --filter template=web --filter exited=3", [DONE]],
    ["images -q -f reference=other", []],
  ])("select with %s", async (line, expected) => {
    expect(await ids(line)).toEqual(expected.toSorted());
  });

  it("take docker's fields and those of the JSON in a format", async () => {
    const shop = (format: string) => out("ps -f name=shop --format", format);
    expect(await shop("{{.Names}}:{{ .ports.80.port }}:{{.note}}")).toBe("shop:40080:\n");
    expect(await shop("{{json .Labels}} {{.Labels.team}}")).toBe('{"team":"a","tier":"1"} a\n');
    expect(await shop("table {{.Name}}\\t{{.State}}")).toBe("NAME  STATE\nshop  running\n");
    expect(JSON.parse(await shop("json"))).toMatchObject({ sandbox_id: SHOP });
  });

  it.each([
    ["--format={{.Nmae}}", "there is no field .Nmae"],
    ["--format={{range .}}", "is not supported"],
    ["--format={{.ID", "is not closed"],
    ["--format=yaml", "yaml is unknown"],
    ["--filter=colour=red", "keys: id, name"],
    ["--filter=status=up", "give one of"],
    ["--filter=name=", "has no value"],
  ])("refuse %s", async (word, text) => {
    const err = expect.stringContaining(text) as string;
    expect(await shell.run(["ps", word])).toEqual({ code: 2, out: "", err });
  });

  it("give an age in its largest unit", () => {
    const ages = [-5, 59, 60, 3_599, 90_000].map((s) => ageText("1970-01-01T00:00:00Z", s * 1e3));
    expect(ages).toEqual(["0s", "59s", "1m", "59m", "1d"]);
  });
});

describe("the beginning of an id", () => {
  it.each([
    ["sb-abcdef11", SHOP],
    ["abcdef122", DONE],
    // A name comes first.
    ["abcdef12", HEX],
  ])("%s means %s", async (typed, id) => {
    removeVolumes();
    expect(await out(`sandbox info ${typed}`)).toContain(`sandbox_id: ${id}`);
    expect(await out(`inspect -f {{.ID}} ${typed}`)).toBe(`${id}\n`);
  });

  it("deletes nothing if it is ambiguous or short", async () => {
    expect(await shell.run("rm -f shop sb-abcdef")).toMatchObject({
      code: 2,
      err: expect.stringContaining("2 ids begin with sb-abcdef"),
    });
    expect((await shell.run("sandbox rm sb-9")).code).toBe(3);
    expect(shell.fixture.service.sandboxes).toHaveLength(3);
  });

  it("also names a template", async () => {
    expect(await out("tpl info tpl-00000000")).toContain("name: web");
  });
});

describe("the commands of docker", () => {
  it("rm deletes only stopped sandboxes without -f, and goes on after an error", async () => {
    expect(await shell.run(`rm shop ${DONE}`)).toEqual({
      code: 4,
      out: `${DONE}\n`,
      err: "error: sandbox shop is RUNNING: add -f to delete it\n",
    });
    expect((await shell.run("rm -f shop gone")).code).toBe(0);
    expect(await ids("ps -aq")).toEqual([HEX]);
  });

  it("start boots stopped sandboxes, and leaves running ones alone", async () => {
    expect((await shell.run(`start shop ${DONE}`)).code).toBe(0);
    expect(calls("startSandbox")).toHaveLength(1);
  });

  it("inspect prints an array of what it finds, and fails for the rest", async () => {
    removeVolumes();
    const { code, out: text, err } = await shell.run("inspect shop web nothing");
    expect(JSON.parse(text)).toMatchObject([{ sandbox_id: SHOP }, { display_name: "web" }]);
    expect([code, err]).toEqual([3, expect.stringContaining('or job "nothing"')]);
  });

  it("version names the client and the nodes", async () => {
    expect(await out("version")).toMatch(/^client: 1\.2\.3\n\nNODE .*\nnode-a /);
  });

  it("run prints the id of a template's sandbox, and passes on its options", async () => {
    const line = "run --rm -p 81 -p 9000:82 --cpus 2 -m 1g --sleep-after 5m web";
    expect(await shell.run(line)).toEqual({ code: 0, out: "sb-new\n", err: "" });
    expect(JSON.stringify(calls("runSandbox"))).toContain(
      JSON.stringify([{ port: 81 }, { port: 82, host_port: 9_000 }]),
    );
    for (const field of ['"delete_when":"stopped"', '"memory":"1024Mi"', '"sleep_after_s":300']) {
      expect(JSON.stringify(calls("runSandbox"))).toContain(field);
    }
  });

  it("run shares volumes on request, and creates them as it does other volumes", async () => {
    await out("run -v a:/a:ro,share,z --mount src=b,dst=/b,share,volume-nocopy web");
    expect(JSON.stringify(calls("runSandbox"))).toContain(
      JSON.stringify([
        { name: "a", path: "/a", read_only: true, fill: true, create: {} },
        { name: "b", path: "/b", fill: false, create: {} },
      ]),
    );
  });

  it.each([
    ["-v a:/a:shared", 'the mode "shared"'],
    ["-v a:/a:share -v b:/b", "add the mode share to b"],
    ["-v .:/a:nocopy", "apply to volumes"],
    ["--mount src=a,dst=/a,share=maybe", "share must be true or false"],
  ])("sandbox run refuses %s", async (flags, text) => {
    expect((await shell.run(`sandbox run ${flags} web`)).err).toContain(text);
    expect(calls("runSandbox")).toEqual([]);
  });
});

describe("the help", () => {
  async function allCommands(): Promise<{ program: Command; all: [string, Command][] }> {
    const found: Command[] = [];
    await shell.run("help", "", {
      extend(program, io) {
        registerLocal(program, io, { clock: realClock, random: realRandom, version: "1" });
        found.push(program);
      },
    });
    const below = (group: Command, path: string): [string, Command][] =>
      group.commands.flatMap((one): [string, Command][] => {
        const name = `${path} ${one.name()}`.trim();
        return [[name, one], ...below(one, name)];
      });
    return { program: found[0]!, all: below(found[0]!, "") };
  }

  function readExamples(command: Command): string[] {
    let text = "";
    command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp();
    return [...text.matchAll(/^ {2}templatecenter (.*)$/gm)].map((match) => match[1] ?? "");
  }

  it("describes every command in one line", async () => {
    const { all } = await allCommands();
    const bad = all.filter(([, one]) => !/^[^\n]{8,120}$/.test(one.description()));
    expect(bad.map(([name]) => name)).toEqual([]);
  });

  it("has only a subcommand's own examples, with options that it takes", async () => {
    const { program, all } = await allCommands();
    const leaves = all.filter(
      ([name, one]) => one.commands.length === 0 && !/backup|restore/.test(name),
    );
    const withExamples = leaves.filter(([, one]) => readExamples(one).length > 0);
    expect(withExamples.map(([name]) => name)).toEqual(
      expect.arrayContaining(["run", "ps", "sandbox logs", "tpl create-from-image", "volume list"]),
    );
    for (const [name, command] of withExamples) {
      const known = command.options.flatMap(({ long, short }) => [long, short]);
      for (const example of readExamples(command)) {
        expect(`${example} `).toMatch(new RegExp(`^${name} `));
        const { args } = separateArguments(program, example.replace(/ [|#].*/, "").split(" "));
        const own = args.slice(0, args.includes("--") ? args.indexOf("--") : undefined);
        const flags = own.filter((word) => /^-(-[a-z-]+|[a-z])$/.test(word));
        expect([...known, "--data-dir", "--server", "--token-file"], example).toEqual(
          expect.arrayContaining(flags),
        );
      }
    }
  });

  it.each([
    ["run -ite A=1 img ls -l --token x", "run -ite A=1 img -- ls -l --token x", true],
    ["--token run exec -uroot box ls -l", "--token run exec -uroot box -- ls -l", false],
    ["sandbox run web --name x", "sandbox run web --name x", false],
    ["sandbox run web --rm echo -n", "sandbox run web --rm -- echo -n", true],
    ["tpl info run -x", "tpl info run -x", false],
  ])("tells the options in %s from those of a guest's command", async (line, expected, isRun) => {
    const { program } = await allCommands();
    const separated = separateArguments(program, line.split(" "));
    expect(separated).toEqual({ args: expected.split(" "), isRun });
  });
});
