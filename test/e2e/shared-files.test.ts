/** Locks, mappings and appends of several containers, in a volume and in a host folder. */
import { execa } from "execa";
import { describe, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { cli } from "../support/web-cluster.ts";
import {
  daemon,
  hostFolder,
  probe,
  restartDaemon,
  sh,
  startProgram,
  useSharedFiles,
  user,
} from "./setup/shared-files.ts";

useSharedFiles();

const KINDS = ["fcntl", "ofd", "flock"];
const SQLITE = "sqlite3 -cmd '.timeout 100000'";
const ROWS = 12;

// `one` has the volume's disk, so its own kernel takes its locks. The other containers send theirs.
describe.each([
  {
    folder: "/v",
    first: "one",
    second: "two",
    kinds: ["fcntl", "flock"],
    journals: ["delete", "wal"],
  },
  { folder: "/v", first: "two", second: "one", kinds: ["ofd"], journals: ["wal"] },
  { folder: "/v", first: "two", second: "three", kinds: KINDS, journals: ["delete", "wal"] },
  { folder: "/w", first: "one", second: "two", kinds: KINDS, journals: ["delete", "wal"] },
])("in $folder, with $first before $second", ({ folder, first, second, kinds, journals }) => {
  const base = `${folder}/${first}-${second}`;

  it.each(kinds)("a lock of %s excludes, can be awaited, and gives fresh data", async (kind) => {
    const open = `open=${base}.${kind}`;
    const [holder, waiter] = await Promise.all([startProgram(first), startProgram(second)]);
    expect(await holder(`${open} write=old ${kind}=r`)).toBe("ok ok ok");
    expect(await waiter(`${open} ${kind}=r read ${kind}=u ${kind}=w`)).toBe("ok ok old ok EAGAIN");
    const waiting = waiter(`${kind}=w! read close`);
    expect(await probe(second, `${open} alarm ${kind}=w!`)).toBe("ok ok EINTR");
    expect(await holder("write=new-and-longer close")).toBe("ok ok");
    expect(await waiting).toBe("ok new-and-longer ok");
  });

  it("locks ranges, and any close releases only the locks of the process", async () => {
    const holder = await startProgram(first);
    const steps = `open=${base}.ranges test=w5 fcntl=w5 fcntl=w6 fcntl=w7`;
    await holder(`open=${base}.ranges fcntl=w5 fcntl=w6 fcntl=u6 ofd=w7`);
    for (const other of [first, second])
      expect(await probe(other, steps)).toBe("ok w5 EAGAIN ok EAGAIN");
    await holder("close-other");
    expect(await probe(second, steps)).toBe("ok u5 ok ok EAGAIN");
    await holder("close");
  });

  it("only one kernel maps a file for writing", async () => {
    const open = `open=${base}.mapped`;
    const holder = await startProgram(first);
    expect(await holder(`${open} write=0123 map store=A`)).toBe("ok ok ok ok");
    expect(await probe(second, `${open} map`)).toBe(second === "one" ? "EPERM EBADF" : "ok ENODEV");
    expect(await probe(first, `${open} map store=AB`)).toBe("ok ok ok");
    await holder("close");
    expect(await probe(second, `${open} map store=C msync read`)).toBe("ok ok ok ok CB23");
  });

  it.each(journals)("SQLite keeps each acknowledged row with the journal %s", async (mode) => {
    const sqlite = `${SQLITE} ${base}.${mode}`;
    await sh(first, `${sqlite} 'pragma journal_mode=${mode}; create table t (row)'`);
    // With -bail, a row's name is printed only after its commit.
    const insert = (name: string) =>
      sh(
        name,
        `for run in 1 2 3 4; do for n in $(seq ${ROWS / 4}); do
        echo "insert into t values ('${name}$run$n');"; echo ".print ${name}$run$n"
      done | stdbuf -oL ${sqlite} -bail; done; true`,
      );
    const acknowledged =
      (await Promise.all([first, second].map(insert))).join(" ").match(/\w+/g) ?? [];
    if (mode === "delete") expect(acknowledged).toHaveLength(2 * ROWS);
    else expect(acknowledged.length).toBeGreaterThan(0);
    const found = await sh(
      second,
      `${sqlite} 'pragma integrity_check; select row from t order by row'`,
    );
    expect(found.split("\n")).toEqual(["ok", ...acknowledged.sort()]);
  });

  it("the processes of one container share SQLite's WAL, and another container gets an error", async () => {
    const sqlite = `${SQLITE} ${base}.single`;
    const query = await startProgram(first, sqlite);
    expect(await query("pragma journal_mode=wal;")).toBe("wal");
    expect(await query("create table t (n); select count(*) from t;")).toBe("0");
    const insert = `${sqlite} 'insert into t values (1)'`;
    await sh(first, `${insert} & ${insert} & ${insert}; wait`);
    expect(await sh(second, `! ${insert} 2>&1`)).toMatch(/disk I\/O error|unable to open/);
    expect(await query("select count(*) from t;\n.quit")).toBe("3");
  });
});

it("shares a host folder's locks with the host's programs and with another client", async () => {
  const onHost = async (code: string) =>
    (
      await execa("python3", ["-c", `import fcntl, os; fd = os.open("host", os.O_RDWR); ${code}`], {
        cwd: hostFolder,
        reject: false,
      })
    ).stderr;
  const readLock = "fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)";
  const holder = await startProgram("one");
  await holder("open=/w/host write=data fcntl=w flock=w");
  expect(await onHost(readLock)).toContain("BlockingIOError");
  expect(await onHost("fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)")).toContain(
    "BlockingIOError",
  );
  expect(
    await user.own(`run --rm -v ${hostFolder}:/w services sh -c`, "flock -n /w/host true; echo $?"),
  ).toBe("1\n");
  await holder("fcntl=u map store=x");
  expect(await onHost(readLock)).toContain("BlockingIOError");
  await holder("close");
  expect(await onHost(readLock)).toBe("");
  const host = execa("flock", ["host", "sh", "-c", "touch taken; cat"], { cwd: hostFolder });
  await sh("one", "until [ -e /w/taken ]; do sleep .1; done");
  expect(await holder("open=/w/host flock=r")).toBe("ok EAGAIN");
  host.stdin.end();
  expect(await holder("flock=r! close")).toBe("ok ok");
});

it.each(["/v", "/w"])("a lock in %s protects other files too", async (folder) => {
  const add = `for n in $(seq 10); do flock guard sh -c 'read n <counter; echo $((n + 1)) >next; mv next counter'; done`;
  await sh("one", `echo 0 >${folder}/counter`);
  await Promise.all(["one", "two", "three"].map((name) => sh(name, `cd ${folder}; ${add}`)));
  expect(await sh("two", `cat ${folder}/counter`)).toBe("30");
});

it("writes a served volume's mapped pages in place, also for a file that is open to append", async () => {
  await probe("two", "a+=/v/appended write=0123456789 map store=XY msync write=! close");
  expect(await sh("one", "cat /v/appended")).toBe("XY23456789!");
});

it("keeps the appended lines of several containers whole", async () => {
  const append = (name: string) =>
    sh(name, `for n in $(seq 100); do printf '%999s\\n' ${name}; done >>/v/lines`);
  await Promise.all(["two", "three"].map(append));
  expect(await sh("two", "grep -cE '^( {996}two| {994}three)$' /v/lines")).toBe("200");
});

it.each(["/v", "/w"])(
  "keeps appended lines whole in a file of %s that may be mapped",
  async (folder) => {
    const [file, line] = [`${folder}/mappable`, "a".repeat(2_999)];
    // The first handle that reads and writes is cached. Most of its lines cross a page's end.
    const cached = await startProgram("two");
    expect(await cached(`a+=${file} map`)).toBe("ok ok");
    const other = sh("three", `until [ -e ${file}.end ]; do echo b; done >>${file}`);
    await sh("two", `until [ -s ${file} ]; do sleep .1; done`);
    expect(await cached(`${"line=2999 ".repeat(60)}close`)).toBe("ok ".repeat(61).trim());
    await sh("two", `touch ${file}.end`);
    await other;
    expect(await sh("one", `grep -vx b ${file} | uniq -c`)).toBe(`60 ${line}`);
  },
);

it.each(["/v", "/w"])(
  "an append in %s that ends with its page arrives by itself",
  async (folder) => {
    const file = `${folder}/full-page`;
    const cached = await startProgram("two");
    expect(await cached(`a+=${file} line=95 line=3999`)).toBe("ok ok ok");
    await waitFor("the line", async () => (await sh("one", `wc -c <${file}`)) === "4096");
    expect(await cached("line=95 line=3999 close")).toBe("ok ok ok");
    expect(await sh("three", `wc -c <${file}`)).toBe("8192");
  },
);

it("checks a served volume's permissions, and executes only executable files", async () => {
  await sh(
    "one",
    "cd /v; echo 'echo ran' | tee plain tool private; chmod 755 tool; chmod 600 private",
  );
  const run = "cd /v; ./tool; test -x plain; echo $?; ./plain; echo $?";
  expect(await sh("two", run)).toBe("ran\n1\n126");
  expect(await sh("-u 1234 two", `${run}; cat private || rm -f private || echo refused`)).toBe(
    "ran\n1\n126\nrefused",
  );
});

it("keeps a mount inside a served volume when another container renames a folder above it", async () => {
  await sh(
    "two",
    "echo inner >/v/outer/masked/note; mkdir /v/bare /v/many; cd /v/many; mkdir $(seq 270)",
  );
  await sh("two", "test -d /v/bare");
  await sh("one", "mv /v/outer /v/renamed; mv /v/bare /v/bare2");
  expect(await sh("two", "! ls /v/bare 2>&1")).toContain("No such file");
  const awaitMissing = "until ls /v/outer 2>&1 | grep -q 'No such file'; do sleep .1; done";
  expect(await sh("two", `${awaitMissing}; cat /v/renamed/masked/note`)).toBe("inner");
  await sh("one", "mv /v/renamed /v/outer");
  expect(await sh("two", "cat /v/outer/masked/note")).toBe("inner");
});

/** Takes a lock in the volume and a lock in the host folder. */
async function lockBoth(container: string, name: string) {
  const holders = await Promise.all(
    ["/v", "/w"].map(async (folder) => {
      const holder = await startProgram(container);
      expect(await holder(`open=${folder}/${name} fcntl=w flock=w`)).toBe("ok ok ok");
      return holder;
    }),
  );
  return {
    run: (steps: string) => Promise.all(holders.map((holder) => holder(steps))),
    attempt: (other: string) =>
      probe(other, `open=/v/${name} fcntl=w flock=w open=/w/${name} fcntl=w flock=w`),
  };
}
const [HELD, FREE] = ["ok EAGAIN EAGAIN ok EAGAIN EAGAIN", "ok ok ok ok ok ok"];

it("keeps locks and a WAL through pauses, restarts and changes of the disk's guest", async () => {
  const { run, attempt } = await lockBoth("two", "kept");
  const queries = await Promise.all(
    ["/v", "/w"].map((folder) => startProgram("two", `${SQLITE} ${folder}/kept.db`)),
  );
  for (const query of queries) await query("create table t (n); pragma journal_mode=wal;");
  let rows = 0;
  const expectKept = async (other = "one") => {
    expect(await attempt(other)).toBe(HELD);
    expect(await run("write=mine")).toEqual(["ok", "ok"]);
    rows++;
    for (const query of queries)
      expect(await query("insert into t values (1); select count(*) from t;")).toBe(`${rows}`);
  };
  await expectKept();
  await user.own("sandbox pause two");
  expect(await attempt("three")).toBe(HELD);
  await user.own("sandbox resume two");
  await expectKept();
  await user.own("sandbox pause one");
  await user.own("sandbox resume one");
  await expectKept();
  await user.killApi();
  await user.startApi();
  await expectKept();
  await restartDaemon();
  await expectKept();
  await user.docker("kill one");
  await expectKept("three");
  await user.docker("start one");
  await expectKept();
  await run("close");
  for (const query of queries) expect(await query("pragma integrity_check;\n.quit")).toBe("ok");
  expect(await attempt("one")).toBe(FREE);
});

it("makes each change once while the disk's guest is killed and the daemon restarts", async () => {
  await sh("two", "echo inner >/v/outer/masked/note; touch /v/log /v/steps");
  const loop = (name: string, step: string) =>
    user.docker(
      "exec -d two sh -c",
      `cd /v; exec 3>>${name} 2>>/tmp/errors; n=0
      until [ -e /tmp/stop ]; do n=$((n + 1)); ${step} echo $n >&3; done; echo $n >/tmp/${name}`,
    );
  await loop("log", "");
  await loop("steps", "mkdir d; mv d e; ln -s x e/l; rm e/l; rmdir e;");
  const awaitProgress = () =>
    sh("three", "n=$(wc -c </v/log); until [ $(wc -c </v/log) -gt $n ]; do sleep .1; done");
  for (let round = 0; round < 2; round++) {
    for (const command of ["kill one", "start one"]) {
      await awaitProgress();
      await user.docker(command);
    }
    await awaitProgress();
    await restartDaemon();
  }
  const compare = `touch /tmp/stop; for name in log steps; do
    until [ -s /tmp/$name ]; do sleep .1; done; seq $(cat /tmp/$name) | diff - /v/$name; done`;
  expect(await sh("two", `${compare}; cat /tmp/errors /v/outer/masked/note`)).toBe("inner");
});

it("leaves a lock with the original of a fork, and gives the copy an error", async () => {
  await sh("one", "echo data >/v/forked");
  await user.docker("run -d --name reader -v data:/v:ro services sleep 9999");
  const holder = await startProgram("reader", "sh");
  expect(await holder("exec 3</v/forked; flock 3 && echo locked")).toBe("locked");
  const { items } = await user.call("POST", "/sandboxes/reader/fork", { count: 1 });
  const copy = (items as { sandbox: { sandbox_id: string } }[])[0]!.sandbox.sandbox_id;
  expect(await user.own(`exec ${copy} sh -c`, "! cat /v/forked 2>&1")).toContain(
    "Input/output error",
  );
  await user.own(`sandbox delete ${copy}`);
  expect(await holder("cat /v/forked")).toBe("data");
  expect(await probe("one", "open=/v/forked flock=w")).toBe("ok EAGAIN");
  await user.docker("rm -f reader");
  expect(await probe("one", "open=/v/forked flock=w!")).toBe("ok ok");
});

async function crash(container: string): Promise<void> {
  const inspect = async () =>
    JSON.parse(await cli(daemon, `sandbox info acme/${container} --json`)) as {
      pid: number;
      status: string;
    };
  process.kill((await inspect()).pid, "SIGKILL");
  await waitFor("the guest's end", async () => (await inspect()).status === "STOPPED");
}

it("releases the locks of a guest that has crashed", async () => {
  const { attempt } = await lockBoth("three", "dead");
  await crash("three");
  await waitFor("the release", async () => (await attempt("one")) === FREE);
  await user.docker("start three");
});

it("gives errors for the locks and unsynced writes that a crash of the disk's guest has lost", async () => {
  const [holder, writer] = await Promise.all([startProgram("two"), startProgram("two")]);
  await sh("one", "touch /v/lost /v/unsynced; sync");
  await holder("open=/v/lost fcntl=w");
  await writer("open=/v/unsynced write=data");
  await crash("one");
  expect(await holder("write=stale fcntl=w")).toBe("EIO EIO");
  expect(await probe("two", "open=/v/journal")).toBe("EIO");
  expect(await user.own("sandbox logs two")).toContain("/v has lost its file locks");
  expect(await holder("close open=/v/lost fcntl=w write=fresh close")).toBe("ok ok ok ok ok");
  expect(await writer("write=more write=more")).toBe("EIO ok");
  await writer("close");
  await user.docker("start one");
});
