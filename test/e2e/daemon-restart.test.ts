/** `daemon start`, `daemon restart` and a second start, as their users type them. */
import { expect, test } from "vitest";
import {
  DAEMON,
  INSTALL,
  OWN,
  START,
  STATUS,
  ann,
  annInGroup,
  root,
  service,
  useUserHost,
} from "./setup/user-host.ts";

useUserHost();

const RESTART = "templatecenter daemon restart";

test("a restart keeps flags and variables, stores no secret, and checks before it stops", async () => {
  const proxy = "HTTPS_PROXY=http://ann:hidden@127.0.0.1:3128";
  const start = `${DAEMON.replace("daemon", "daemon start")} --config own.toml --listen 127.0.0.1:7400`;
  await ann(
    `cd; echo 'driver = "rootfs"' >own.toml; ${proxy} TEMPLATECENTER_NODE_ID=kept ${start}`,
  );
  expect(await ann(`cat ${OWN}/last-start.json`)).not.toContain("hidden");
  const first = await ann(STATUS);
  await expect(ann(RESTART)).rejects.toThrow("needs the variable HTTPS_PROXY");
  await expect(ann(`${proxy} ${RESTART} --log-level loud`)).rejects.toMatchObject({ exitCode: 78 });
  await expect(root(`${proxy} ${RESTART} --data-dir ${OWN}`)).rejects.toThrow("another user");
  expect(await ann(STATUS)).toBe(first);

  expect(await ann(`${proxy} ${RESTART}`)).toMatch(/:7400\/ui[^]*chosen by the configuration/);
  await ann(`${proxy} ${RESTART} --listen 127.0.0.1:7401`);
  expect(await ann(STATUS)).toMatch(/node_id: kept[^]*:7401/);
});

test("a second start names the daemon that runs, and a restart spares the foreground", async () => {
  const foreground = ann(`${DAEMON} --driver rootfs`);
  await expect.poll(() => ann(`cat ${OWN}/last-start.json`)).toContain("foreground");
  for (const start of [START, DAEMON])
    await expect(ann(start)).rejects.toMatchObject({
      exitCode: 75,
      all: expect.stringMatching(/^error: a daemon already runs.*:7330\/ui\/\nhint: .*daemon stop/),
    });
  await expect(ann(RESTART)).rejects.toThrow("runs in the foreground");
  await ann("templatecenter daemon stop");
  await foreground;
});

test("the service is left to systemctl, and its guests to root", async () => {
  await root(`${INSTALL}; install -D /dev/null /etc/systemd/system/templatecenter.service`);
  for (const verb of ["start", "restart"])
    await expect(root(`templatecenter daemon ${verb}`)).rejects.toThrow(`run: systemctl ${verb}`);
  await service(`${START}; templatecenter daemon stop`);
  await expect(annInGroup("templatecenter daemon stop --pause")).rejects.toThrow("as root");
});

test("daemon stop finds the data folder that the configuration names", async () => {
  await root(
    `${INSTALL}; echo 'data_dir = "/home/data"' >/etc/templatecenter/config.toml; ${START}`,
  );
  expect(await root("templatecenter daemon stop --pause")).toBe("the daemon has stopped");
});
