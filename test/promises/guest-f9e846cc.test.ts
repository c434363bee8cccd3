/** Boots the template that f9e846cc built from a Dockerfile again, with the present guest. */
import { expect, it, onTestFinished } from "vitest";
import { startReleasedNode } from "./node-f9e846cc.ts";

it("makes a new replica from the old root filesystem, with the results of its steps", async () => {
  const node = await startReleasedNode();
  onTestFinished(node.remove);
  const { body } = await node.daemon.request("POST", "/v1/templates/app/redo", {
    memory_only: true,
  });
  expect(await node.daemon.ended(String(body["job_id"]))).toMatchObject({ status: "READY" });
  const script = "echo $MADE_BY; cat /www/page.txt /www/step.txt";
  expect(await node.shell(await node.run("app"), script)).toBe("dockerfile\ncopied\nbuilt\n");
});
