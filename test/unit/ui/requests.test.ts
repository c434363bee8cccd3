import { expect, test } from "vitest";
import { requestsPage } from "../../../src/ui/pages/secrets.ts";

test("the page of a sandbox's requests says how a response was changed", async () => {
  const request = {
    time: new Date(0).toISOString(),
    host: "a.test",
    method: "GET",
    path: "/",
    status: 200,
    sent_bytes: 0,
    received_bytes: 9,
    secrets: [],
  };
  const changed = { ...request, response_changes: ["decompressed", "masked"] };
  const page = String(await requestsPage("sb", [request, changed], 0));
  expect(page.match(/Response \w[\w ]*/g)).toEqual(["Response decompressed and masked"]);
});
