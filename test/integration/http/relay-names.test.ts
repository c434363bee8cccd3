import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { expect, it, vi } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { httpFixture } from "../../support/http-app.ts";

it("takes a broken escape in an upload's address for the name of an unknown node", async () => {
  const connect = vi.fn().mockRejectedValue(new AppError("not_found"));
  const { app } = httpFixture({ relay: { connect } as never, guests: {} as never });
  const incoming = new IncomingMessage(new Socket());
  const options = { method: "PUT", headers: { host: "localhost" } };
  const request = new Request("http://localhost/e2b/uploads/a%zz", options);
  const response = await app.fetch(request, {
    listener: "unix",
    incoming,
    outgoing: new ServerResponse(incoming),
  });
  expect(response.status).toBe(404);
  expect(connect).toHaveBeenCalledWith("a%zz");
});
