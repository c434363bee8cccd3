/** A real sandbox in which E2B's SDK works. */
import { afterAll, beforeAll } from "vitest";
import { sdkNode, type SdkNode, type SdkSandbox } from "../../support/e2b-node.ts";

export let node: SdkNode;
export let one: SdkSandbox;

/** Registers this setup's hooks in the calling test file. */
export function useSdkSandbox(): void {
  beforeAll(async () => {
    node = await sdkNode();
    one = await node.run({ sandbox_id: "one", env: { OWN: "of one" } });
  });
  afterAll(() => node.remove());
}

export const request = (body: string) => node.runSdk(one, body);
