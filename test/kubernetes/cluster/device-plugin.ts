/** A device plugin that offers /dev/kvm: the three gRPC methods that a kubelet needs. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type ServerHttp2Stream } from "node:http2";
import { connect as connectSocket } from "node:net";
import { kubectl, waitFor } from "../commands.ts";

const FOLDER = "/var/lib/kubelet/device-plugins";
const RESOURCE = "devices.kubevirt.io/kvm";
const GRPC = { "content-type": "application/grpc" };

/** Encodes a Protocol Buffers field of less than 128 bytes, which is a string or a message. */
function toField(number: number, ...content: (string | Buffer)[]): Buffer {
  const bytes = Buffer.concat(content.map((part) => Buffer.from(part)));
  assert.ok(bytes.length < 128);
  return Buffer.concat([Buffer.from([(number << 3) | 2, bytes.length]), bytes]);
}

function toMessage(...fields: Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(5), ...fields]);
  bytes.writeUInt32BE(bytes.length - 5, 1);
  return bytes;
}

const RESPONSES: Record<string, Buffer> = {
  GetDevicePluginOptions: toMessage(),
  ListAndWatch: toMessage(
    ...Array.from({ length: 16 }, (_, id) =>
      toField(1, toField(1, `${id}`), toField(2, "Healthy")),
    ),
  ),
  Allocate: toMessage(
    toField(1, toField(3, toField(1, "/dev/kvm"), toField(2, "/dev/kvm"), toField(3, "rw"))),
  ),
};

export async function startDevicePlugin(): Promise<void> {
  const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    const method = headers[":path"]!.split("/").at(-1)!;
    stream.resume().respond(GRPC, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    stream.write(RESPONSES[method]!);
    if (method !== "ListAndWatch") stream.end();
  });
  await once(server.listen(`${FOLDER}/kvm.sock`), "listening");

  const createConnection = () => connectSocket(`${FOLDER}/kubelet.sock`);
  const session = connect("http://localhost", { createConnection });
  const path = "/v1beta1.Registration/Register";
  const request = session.request({ ":method": "POST", ":path": path, te: "trailers", ...GRPC });
  request.end(toMessage(toField(1, "v1beta1"), toField(2, "kvm.sock"), toField(3, RESOURCE)));
  await once(request.resume(), "close");
  session.close();
  await waitFor("the resource of /dev/kvm", async () =>
    (await kubectl("get", "node/node", "-ojsonpath={.status.allocatable}")).includes(RESOURCE),
  );
}
