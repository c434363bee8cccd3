/** The requests by which CubeSandbox's clients create a template, against a real daemon. */
import { expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { daemon, dir, useDemoImageNode } from "./setup/demo-image-node.ts";

useDemoImageNode();

it("a client creates a template from an image, and polls it until it is ready", async () => {
  const request = async (method: string, path: string, body?: Row) => {
    const response = await daemon.fetch(daemon.url, `/e2b${path}`, {
      method,
      headers: { "content-type": "application/json" },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    return [response.status, text === "" ? {} : (JSON.parse(text) as Row)] as const;
  };
  const image = `oci:${dir}/image`;
  const [status, job] = await request("POST", "/templates", { image, writableLayerSize: "1Gi" });
  expect([status, job]).toMatchObject([202, { status: "PENDING" }]);
  const template = `/templates/${String(job["templateID"])}`;
  const build = `${template}/builds/${String(job["jobID"])}`;
  await waitFor("the template", async () => {
    const [, now] = await request("GET", `${build}/status`);
    expect(now["status"]).not.toBe("error");
    return now["status"] === "ready";
  });
  expect(await request("GET", template)).toMatchObject([
    200,
    { status: "READY", replicas: [{ status: "READY" }], createRequest: { containers: [{}] } },
  ]);
  const [, log] = await request("GET", `${build}/logs`);
  expect(log["lines"]).toEqual(["[ready] progress=100%"]);
  expect((log["logs"] as Row[]).length).toBeGreaterThan(3);
  expect(await request("POST", build)).toMatchObject([202, { templateID: job["templateID"] }]);
  await waitFor("its deletion", async () => (await request("DELETE", template))[0] === 204);
});
