/** `docker buildx du` and `docker buildx prune`. */
import type { CachedStep } from "../../../domain/index.ts";
import {
  STEP_TYPE,
  describeStep,
  listCachedSteps,
  pruneCachedSteps,
  type CacheFilter,
} from "../images/build-cache.ts";
import type { Engine } from "../engine.ts";
import type { GrpcCall } from "./grpc.ts";
import { toTimestamp, type Fields, type Message } from "./protobuf.ts";

function toUsageRecord(step: CachedStep): Fields {
  const { id, in_use, bytes, used_at } = step;
  const at = toTimestamp(Date.parse(used_at));
  return { 1: id, 3: Number(in_use), 4: bytes, 6: at, 7: at, 9: describeStep(step), 10: STEP_TYPE };
}

/** buildx joins its filters to one text, such as `id~=abc,type==regular`. */
const readFilters = (request: Message): CacheFilter[] =>
  request
    .text(1)
    .split(",")
    .filter(Boolean)
    .map((text) => {
      const [name = "", value = ""] = text.split(/[=~]=/);
      return [name, value];
    });

export async function reportCache({ client, io }: Engine, { request, send }: GrpcCall) {
  const unusedMs = request.number(2) / 1e6;
  const steps = (await listCachedSteps(client, readFilters(request))).filter(
    ({ used_at }) => unusedMs === 0 || io.clock.now() - Date.parse(used_at) >= unusedMs,
  );
  send({ 1: steps.map(toUsageRecord) });
}

export async function pruneCache({ client }: Engine, { request, send }: GrpcCall) {
  const { build_cache } = await pruneCachedSteps(client, readFilters(request), {
    unused_s: request.number(3) / 1e9,
    keep_bytes: Math.max(request.number(4), request.number(5)),
    minFreeBytes: request.number(6),
  });
  for (const step of build_cache) send(toUsageRecord(step));
}
