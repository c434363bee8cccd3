/** Reads where the result of a build goes: `--load`, `--tag` and `--output`. */
import { parseReference } from "../../../formats/oci/reference.ts";
import { unsupported } from "../options/container-config.ts";
import type { Message } from "./protobuf.ts";

/** The attributes of an image's output that would change its files or its destination. */
const REFUSED = ["push", "rewrite-timestamp"];

function readExporters(request: Message) {
  const listed = request
    .messages(13)
    .map((message) => ({ type: message.text(1), options: message.map(2) }));
  // BuildKit's request also has fields for a single exporter, which some of its clients use.
  return listed.length > 0 || request.text(3) === ""
    ? listed
    : [{ type: request.text(3), options: request.map(4) }];
}

/** @throws DockerError for an output that the builder cannot write */
export function readOutput(request: Message, print: (line: string) => void) {
  const [exporter, ...others] = readExporters(request);
  if (exporter === undefined) return { names: [], isFolder: false };
  if (others.length > 0) throw unsupported("a build with several outputs");
  const { type, options } = exporter;
  const isFolder = type === "local";
  if (type !== "moby" && !isFolder) throw unsupported("an output other than --load or a folder");
  for (const [name, value] of options) {
    const isDefault = /^(0|f|false)$/i.test(value) || `${name}=${value}` === "mode=copy";
    if (isDefault || (name === "name" && !isFolder)) continue;
    // `--annotation` adds its attributes to every output, and dockerd drops them too.
    if (REFUSED.includes(name) || (isFolder && !name.startsWith("annotation")))
      throw unsupported(`the option ${name} of a build's output`);
    print(`note: the option ${name} of the output has no effect`);
  }
  const names = options.get("name")?.split(",") ?? [];
  for (const name of names) parseReference(name);
  return { names, isFolder };
}
