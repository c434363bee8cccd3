/** The manual's list of folders and its commands for uninstalling, on a host with empty homes. */
import { readFileSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import {
  DAEMON,
  START,
  ann,
  hostPid,
  listProcesses,
  root,
  useUserHost,
} from "./setup/user-host.ts";

const PAGE = readFileSync(new URL("../../docs/operate/removing.md", import.meta.url), "utf8");
const [, USER_STEPS = "", SERVICE_STEPS = ""] = [...PAGE.matchAll(/```sh\n([^]*?)```/g)].map(
  ([, steps]) => steps,
);
const LISTED = [...PAGE.slice(PAGE.indexOf("## Every folder")).matchAll(/^\|([^|]*)/gm)]
  .flatMap(([, cell = ""]) => [...cell.matchAll(/`(.*?)`/g)])
  .map(([, path = ""]) =>
    path
      .replace("SOCKET", "~/docker.sock")
      .replace("~", "/home/ann")
      .replace("CLONE", "/home/clone"),
  );

const EMPTY = "/tmp /var/tmp /var/cache /var/log /run /dev/shm /usr/local";
const listFiles = async () =>
  (
    await root(`find /home /etc /var/lib ${EMPTY} -path /home/clone/node_modules -prune -o -print`)
  ).split("\n");

useUserHost();
let before = new Set<string>();
beforeEach(async () => {
  await assembleDemoImage(`/proc/${hostPid}/root/home/image`);
  await root(`chmod -R a+rX /home/image; install -d -o 1000 /home/project
install -o 1000 /dev/null /home/project/note; for dir in ${EMPTY}; do mount -n -t tmpfs empty $dir; done`);
  before = new Set(await listFiles());
});

/** Leaves out shared parents such as `~/.local`, and the code cache, which goes with the clone. */
const listNew = async () =>
  (await listFiles()).filter(
    (path) =>
      !before.has(path) &&
      !path.startsWith("/home/clone/dist/") &&
      !LISTED.some((one) => one.startsWith(`${path}/`)),
  );
const isListed = (path: string) => LISTED.some((one) => `${path}/`.startsWith(`${one}/`));

test("a user's daemon and clients write only what is listed, and leave nothing behind", async () => {
  const idle = await listProcesses();
  const guestDir = await ann(
    `node -e 'import("/home/clone/scripts/lib/tools.mjs").then((setup) => console.log(setup.guestDir))'`,
  );
  await ann(`mkdir -p ${guestDir}; cp -r /home/guest/. ${guestDir}
${DAEMON} --detach --sandbox-pool-size 0
templatecenter docker-api --socket ~/docker.sock --detach
templatecenter run -d --name box --cpus 1 -m 128m -v /home/project:/project -p 5353:53/udp oci:/home/image:demo`);
  expect(await ann("templatecenter daemon stop")).toContain("sandboxes keep running (1)");
  await ann("templatecenter daemon restart");
  expect(await ann("templatecenter exec box /bin/busybox ls /project")).toBe("note");
  await ann("templatecenter daemon stop");
  for (const name of ["qemu-system", "docker-api", "sandbox mount", "sandbox publish"])
    expect(await listProcesses()).toContain(name);
  const written = await listNew();
  expect(written).toContain("/home/ann/.local/state/templatecenter/mounts.log");
  expect(written.filter((path) => !isListed(path))).toEqual([]);

  await ann(USER_STEPS);
  await expect.poll(listProcesses).toBe(idle);
  expect(await listNew()).toEqual([]);
});

test("the service's files are listed, and are all removed", async () => {
  await root(`templatecenter install-units; ${START}`);
  const written = await listNew();
  expect(written).toEqual(expect.arrayContaining(LISTED.filter((one) => one.startsWith("/usr/"))));
  expect(written.filter((path) => !isListed(path))).toEqual([]);
  await root(SERVICE_STEPS);
  expect(await listNew()).toEqual([]);

  const help = await root("templatecenter daemon --help");
  for (const steps of [USER_STEPS, SERVICE_STEPS])
    expect(help).toContain(/rm -rf .*/.exec(steps)![0]);
});
