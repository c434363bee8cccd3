/**
 * A guest waits two minutes for a client that has gone. No setting shortens that time, so these
 * tests wait at the same time, each with its own daemon.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { waitFor } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";

/** Writes more than a guest keeps for an absent client. */
const FLOOD = "until [ -e /go ]; do sleep 0.1; done; head -c 3000000 /dev/zero; echo > /flooded";

test.concurrent(
  "a command goes on without a client that stays away, which then learns what is missing",
  async ({ expect, onTestFinished }) => {
    const { daemon } = await startWebDaemon();
    onTestFinished(() => daemon.remove());
    await cli(daemon, "sandbox run web --id alone");
    const words = ["--data-dir", daemon.dataDir, "exec", "alone", "sh", "-c"];
    const client = startCli(await buildExecutable(), [...words, `echo ready; ${FLOOD}`]);
    onTestFinished(() => void client.child.kill("SIGKILL"));
    await client.shows("ready");
    client.child.kill("SIGSTOP");
    await daemon.kill();
    await daemon.start();
    await cli(daemon, "exec alone sh -c", "echo > /go; until [ -e /flooded ]; do sleep 1; done");
    client.child.kill("SIGCONT");
    const { code, stderr } = await client.ended;
    expect(stderr).toMatch(/\d+ bytes of the command's output are missing/);
    expect(code).not.toBe(0);
  },
);

test.concurrent(
  "a bind fails without its docker-api, and then works again with the mounts inside it",
  async ({ expect, onTestFinished }) => {
    const [user, { daemon }] = [new DockerUser(), await startWebDaemon()];
    onTestFinished(() => user.close().finally(() => daemon.remove()));
    await user.open(daemon);
    const folder = join(user.dir, "w");
    for (const name of [".git", "app/modules"]) mkdirSync(join(folder, name), { recursive: true });
    for (const name of [".env", "app/file", "app/modules/whose"])
      writeFileSync(join(folder, name), "host");
    const mounts = `-v ${folder}:/w -v /dev/null:/w/.env -v ${folder}/.git:/w/.git:ro -v /w/app/modules`;
    await user.docker(`run -d --name dev ${mounts} ${BOX} sleep 3000`);
    const sh = (script: string) => user.docker("exec -w /w dev sh -ec", script);
    await sh("echo volume >app/modules/whose");

    await user.killApi();
    // mkdir and ls make the kernel check its entries with the client.
    const script = "mkdir /w/app /w/.git /w/.env; cat /w/app/file";
    const outage = await daemon.cli(["exec", "acme/dev", "sh", "-c", script]);
    expect(outage.stderr).toContain("Input/output error");

    await user.startApi();
    await waitFor(
      "the folder",
      async () => (await user.attempt("exec dev cat /w/app/file")).stdout === "host",
    );
    expect(
      await sh(`mkdir .env .git app app/modules 2>&- || ls -a . app >/dev/null
        cat .env app/modules/whose; touch .git/new 2>&- || echo refused`),
    ).toBe("volume\nrefused");
  },
);
