/** When a background client outlasts its daemon, and when it ends. */
import { expect, test } from "vitest";
import { OWN, START, ann, listProcesses, useUserHost } from "./setup/user-host.ts";

useUserHost();

const listContainers = (socket: string) =>
  ann(`node -e 'http.get({ socketPath: "/home/ann/${socket}", path: "/containers/json" },
    (response) => response.pipe(process.stdout))'`);

test("docker-api outlasts a restart and an unreachable daemon, and ends with replaced data", async () => {
  await ann(`cd; ${START}; templatecenter docker-api --socket local.sock --detach
templatecenter --server http://127.0.0.1:7330 docker-api --socket remote.sock --detach
templatecenter daemon restart`);
  for (const socket of ["local.sock", "remote.sock"])
    expect(await listContainers(socket)).toBe("[]");

  // The new folder is prepared elsewhere, so that only its id can end the local client.
  await ann(`templatecenter daemon stop; ${START} --data-dir ~/new --listen 127.0.0.1:0
templatecenter daemon stop --data-dir ~/new; rm -r ${OWN}; mv ~/new ${OWN}`);
  await expect.poll(() => ann("ls ~")).toBe("remote.sock\nremote.sock.log");

  await ann(START);
  await expect.poll(listProcesses, { interval: 500 }).not.toContain("docker-api");
  expect(await ann("ls ~")).toBe("");
});
