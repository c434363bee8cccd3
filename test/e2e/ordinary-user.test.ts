/** Daemons and commands of users other than root, on a host in namespaces. The test needs root. */
import { expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { readRunAccelerator } from "../support/accelerator.ts";
import {
  DAEMON,
  INSTALL,
  OWN,
  START,
  STATUS,
  SYSTEM,
  ann,
  annInGroup,
  hostPid,
  root,
  service,
  shellOf,
  useUserHost,
} from "./setup/user-host.ts";

useUserHost();

async function provideImageAndGuest(): Promise<void> {
  await assembleDemoImage(`/proc/${hostPid}/root/home/image`);
  await root("chmod -R a+rX /home/image");
  await ann("mkdir -p ~/.cache/templatecenter; cp -r /home/guest ~/.cache/templatecenter");
}

test("commands find a user's daemon in the home folder without a flag", async () => {
  await expect(ann(STATUS)).rejects.toThrow("start it with: templatecenter daemon --detach");
  expect(await ann(`${START} --node-id of-ann`)).toContain("templatecenter daemon stop, or");
  expect(await ann(`stat -c %a ${OWN}; ls /var/lib`)).toBe("700");
  for (const change of ["", "-u HOME", "XDG_DATA_HOME=", "XDG_DATA_HOME=relative"])
    expect(await ann(`env ${change} ${STATUS}`)).toContain(`data_dir: ${OWN}\n`);
  expect(await ann("templatecenter config check")).toContain(`data_dir = "${OWN}"`);
  expect(await ann("templatecenter doctor || true")).toContain("of-ann");
  await ann("templatecenter docker-api --socket ~/docker.sock --detach");
  const list = `http.get({ socketPath: "/home/ann/docker.sock", path: "/containers/json" },
    (response) => response.pipe(process.stdout))`;
  expect(await ann(`node -e '${list}'`)).toBe("[]");
  await expect(ann("templatecenter guest info")).rejects.toThrow(`${OWN}/guest`);
  expect(await ann("templatecenter daemon stop")).toBe("the daemon has stopped");

  await root(`install -d -m 777 ${SYSTEM}`);
  expect(await ann(START)).toContain(`${OWN}/daemon.log`);
});

test("a guest of `npm start` runs below an XDG_DATA_HOME that is too long for a socket", async () => {
  await provideImageAndGuest();
  const base = `/home/ann/${"long name ".repeat(12)}x`;
  const run = (script: string) => ann(`unset HOME; export XDG_DATA_HOME='${base}'; ${script}`);
  await expect(run(STATUS)).rejects.toMatchObject({ exitCode: 3 });
  const start = `${DAEMON} --driver qemu --accelerator ${readRunAccelerator()} --detach`;
  expect(await run(start)).toContain(`${base}/templatecenter/`);
  const guest = "templatecenter run --rm -m 128m --entrypoint /bin/busybox oci:/home/image:demo";
  expect(await run(`${guest} expr 6 '*' 7`)).toMatch(/^42$/m);
  expect(await run(`templatecenter daemon stop; ls '${base}'/*`)).not.toContain("center.sock");
});

test("a user's daemon commits a sandbox, although only root may write its memory layer", async () => {
  await provideImageAndGuest();
  await ann(`${DAEMON} --driver qemu --accelerator ${readRunAccelerator()} --detach`);
  await ann("templatecenter run -d --name first -m 128m oci:/home/image:demo");
  await ann("templatecenter exec first sh -c 'echo kept >/dev/shm/note'");
  await ann("templatecenter tpl commit first --name saved --wait");
  expect(await ann("templatecenter run --rm saved cat /dev/shm/note")).toMatch(/^kept$/m);
  await ann("templatecenter daemon stop");
});

test("commands go to the service until the user's own daemon has run", async () => {
  await root(INSTALL);
  await service(START);
  await expect(ann(STATUS)).rejects.toThrow("join the templatecenter group");
  await expect(ann("templatecenter config check")).rejects.toThrow("may not be read");
  await expect(ann(START)).rejects.toThrow("--listen 127.0.0.1:0");
  expect(await annInGroup(STATUS)).toContain(`data_dir: ${SYSTEM}\n`);

  expect(await ann(`${START} --listen 127.0.0.1:0`)).toMatch(/^warning: .*config\.toml/);
  expect(await annInGroup(STATUS)).toContain(`data_dir: ${OWN}\n`);
  await ann("templatecenter daemon stop");
  expect(await annInGroup("templatecenter daemon stop")).toBe(`no daemon runs in ${OWN}`);
  expect(await annInGroup(`${STATUS} --data-dir ${SYSTEM}`)).toContain("status: running");
  expect(await root(`HOME=/home/ann ${STATUS}`)).toContain(`data_dir: ${SYSTEM}\n`);
});

const READ_ONLY = "mount -o remount,bind,ro /var/lib";
test.each([
  ["root, on a read-only disk", root, READ_ONLY],
  ["the service's user, without its disk", service, `mkdir ${SYSTEM}`],
  ["the folder's owner", ann, `install -d -m 500 -o 1000 ${SYSTEM}`],
  ["the catalog's owner", ann, `install -d -o 1000 ${SYSTEM}/catalog; ${READ_ONLY}`],
])("an unwritable system folder is an error for %s", async (_, user, fault) => {
  await root(`install -d -m 777 /home/spare; ${fault}`);
  await expect(user(`XDG_DATA_HOME=/home/spare ${START}`)).rejects.toThrow(`data_dir = ${SYSTEM}:`);
  expect(await root("ls /home/spare")).toBe("");
});

test("a named folder is never replaced by the user's own", async () => {
  const refusal = `data_dir = ${SYSTEM}:`;
  await expect(ann(`${DAEMON} --data-dir ${SYSTEM}`)).rejects.toThrow(refusal);
  await expect(ann(`TEMPLATECENTER_DATA_DIR=${SYSTEM} ${START}`)).rejects.toThrow(refusal);
  await root(`${INSTALL}; umask 022; echo 'data_dir="${SYSTEM}"' >/etc/templatecenter/config.toml`);
  await expect(annInGroup(START)).rejects.toThrow(refusal);
  expect(await ann("ls -A ~")).toBe("");
});

test("a daemon outside of the user's own folder needs its configuration", async () => {
  await root(`${INSTALL}; chmod 700 /etc/templatecenter`);
  await expect(service(START)).rejects.toThrow("may not be read");
  await expect(ann(`${START} --data-dir ~/other`)).rejects.toThrow("may not be read");
});

test.each(["", "/nonexistent"])("a user with the home %j is told of --data-dir", async (home) => {
  await expect(shellOf(4711, home)(START)).rejects.toThrow("--data-dir");
});
