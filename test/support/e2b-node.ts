/** A daemon with a template for tests that drive its sandboxes with E2B's SDK. */
import { expect } from "vitest";
import type { Row, TestDaemon } from "./daemon.ts";
import { evaluateSdk } from "./e2b-sdk.ts";
import { startWebDaemon } from "./guest-daemon.ts";

export interface SdkSandbox {
  readonly id: string;
  readonly envdToken: string;
  readonly trafficToken: string;
}

export interface SdkNode {
  readonly daemon: TestDaemon;
  readonly templateId: string;
  run(request?: Row): Promise<SdkSandbox>;
  /** Runs the body of an async function that has the SDK's sandbox as `sandbox`. */
  runSdk(sandbox: SdkSandbox, body: string, url?: string): Promise<unknown>;
  remove(): Promise<void>;
}

/** Reads a sandbox's own tokens. */
export async function getTokens(daemon: TestDaemon, id: string): Promise<SdkSandbox> {
  const found = await daemon.get(`/v1/sandboxes/${id}`);
  const [envdToken, trafficToken] = [String(found["envd_token"]), String(found["traffic_token"])];
  return { id: String(found["sandbox_id"]), envdToken, trafficToken };
}

/** Runs the body of an async function that has the SDK's sandbox as `sandbox`. */
export const runInSandbox = (url: string, { id, envdToken }: SdkSandbox, body: string) => {
  const options = { sandboxId: id, envdVersion: "0.6.4", envdAccessToken: envdToken };
  const make = `new sdk.Sandbox(${JSON.stringify({ ...options, sandboxUrl: url })})`;
  return evaluateSdk(`const sandbox = ${make}; ${body}`, { env: { E2B_API_KEY: "e2b_00" } });
};

/** Starts a daemon with a template of the demo image: busybox, and a web server at port 8080. */
export async function sdkNode(): Promise<SdkNode> {
  const { daemon, templateId } = await startWebDaemon();
  return {
    daemon,
    templateId,
    async run(request = {}) {
      const body = { template_id: templateId, ...request };
      const started = await daemon.request("POST", "/v1/sandboxes", body);
      expect(started).toMatchObject({ status: 201 });
      return getTokens(daemon, String(started.body["sandbox_id"]));
    },
    runSdk: (sandbox, body, url = daemon.url) => runInSandbox(url, sandbox, body),
    remove: () => daemon.remove(),
  };
}
