/** `tpl build` with a daemon, whose guests run the steps. */
import { expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import type { Job } from "../support/daemon.ts";
import { base, build, daemon, useDockerfileNode, write } from "./setup/dockerfile-node.ts";

useDockerfileNode();

it("snapshots a started server when it is ready, and gives the template tags and packages", async () => {
  write({
    status: "Package: libsample\nSource: sample\nVersion: 1\n",
    Dockerfile: `FROM ${base}\nRUN mkdir /www\nCOPY $STATUS /var/lib/dpkg/\nEXPOSE 8080\n`,
  });
  const start = "sleep 1; echo up > /www/state; exec httpd -f -p 8080 -h /www";
  const ready = "wget -q -O - http://127.0.0.1:8080/state >> /www/asked";
  const options = ["--start", start, "--ready", ready, "--probe", "8080", "-t", "up-1", "-t", "up"];
  const done = await build("--json", ...options);
  expect(done.code, done.stderr).toBe(0);
  const { template_id, artifact_id, status } = JSON.parse(done.stdout) as Job;
  expect(status).toBe("READY");
  expect(await daemon.get(`/v1/artifacts/${String(artifact_id)}/packages`)).toMatchObject({
    packages: [{}, { name: "libsample", sourceInfo: "built package from: sample 1" }],
  });
  const tagged = await Promise.all(["up-1", "up"].map((tag) => daemon.get(`/v1/templates/${tag}`)));
  expect(tagged).toMatchObject([{ template_id }, { template_id }]);
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: "up" });
  // The server runs from the beginning, and was requested before the snapshot.
  expect(await fetchSandbox(body, "/asked")).toBe("up\n");
  await daemon.request("DELETE", `/v1/sandboxes/${String(body["sandbox_id"])}`);
});

it("refuses what can't be done before anything runs", async () => {
  write({ Dockerfile: `FROM ${base}\nRUN echo x\nRUN --network=none x\nCOPY none /\n` });
  const refused = await build();
  expect(refused).toMatchObject({ code: 2, stdout: "" });
  expect(refused.stderr).toMatch(/^error: Dockerfile:3: RUN --network=none is not possible/);
});
