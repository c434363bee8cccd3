/** Opens the S3 bucket for the swarm, which reads from it before the rest of the daemon exists. */
import { AppError, type Log } from "../../domain/index.ts";
import { zlibCompressor as compress } from "../../gossip/index.ts";
import { BucketFiles } from "../control/bucket/bucket-files.ts";
import { BucketKey } from "../control/bucket/bucket-key.ts";
import { EncryptedBucket } from "../control/bucket/encrypted-bucket.ts";
import { createBucketStartLists } from "../control/bucket/start-lists.ts";
import { createBucketClient } from "./bucket-client.ts";
import { readBucketKey } from "./bucket-secrets.ts";
import type { DaemonDeps } from "./deps.ts";

export interface OpenedBucket {
  readonly files: BucketFiles;
  readonly bucket: EncryptedBucket;
  readonly bucketLists: ReturnType<typeof createBucketStartLists>;
  /** Aborts with `close`, which ends all requests. */
  readonly signal: AbortSignal;
  readonly close: () => void;
  readonly log: Log;
}

/** Sends no request yet, so a bucket that is down or misconfigured does not delay the start. */
export function openBucket(deps: DaemonDeps, opened: (() => Promise<void>)[]): OpenedBucket {
  const { config, clock, random } = deps;
  const log = deps.log.child({ module: "bucket" });
  const closing = new AbortController();
  const { signal } = closing;
  const close = () => closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
  opened.push(async () => close());
  const openStore = createBucketClient({
    config,
    environment: process.env,
    signal,
    clock,
    random,
    log,
  });
  const open = async () => {
    const secret = Buffer.from(await readBucketKey(config.bucket_key_file), "hex");
    return { key: new BucketKey(secret, random), store: await openStore() };
  };
  const bucket = new EncryptedBucket({ open, random, log });
  const files = new BucketFiles({ bucket, compress, clock, log, hashChunks: deps.bulk.hashChunks });
  return { files, bucket, bucketLists: createBucketStartLists(bucket), signal, close, log };
}
