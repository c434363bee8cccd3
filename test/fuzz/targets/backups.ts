/** Backups: the whole file, and its documents inside a file with the right checksum. */
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { BACKUP_SUM, END, HEADER, RECORDS } from "../../../src/daemon/control/backups/format.ts";
import { readBackup } from "../../../src/daemon/control/backups/read.ts";
import { formatUsageLine } from "../../../src/daemon/control/backups/usage-lines.ts";
import { member, withEnd } from "../../../src/daemon/control/bundles/write.ts";
import { addCounters, backupHeaderSchema } from "../../../src/domain/index.ts";
import { templateValue } from "../../support/storage.ts";
import { generateExamples } from "../examples.ts";
import { toBytes, codes, mapValues, toStream, type Target } from "../target.ts";

const USAGE = {
  hour: "2026-01-01T00:00:00.000Z",
  ledger: "l",
  project: "acme",
  counters: addCounters({ cpu_seconds: 1.5 }, undefined),
};

export const backup: Target = async () => {
  const documents = {
    [HEADER]: toBytes(generateExamples(backupHeaderSchema)[0]!),
    [RECORDS]: toBytes({ kind: "template", id: "tpl-a", value: templateValue("tpl-a") }),
    [END]: toBytes({ missing: [{ template_id: "tpl-a", reason: "gone" }] }),
  };
  async function* members(changed: Record<string, Buffer>) {
    for (const [name, bytes] of Object.entries({ ...documents, ...changed })) {
      yield* member(name, name === RECORDS ? gzipSync(bytes) : bytes);
    }
  }
  const refuses = codes("backup_invalid");
  return {
    whole: {
      samples: [await buffer(withEnd(members({}), BACKUP_SUM))],
      isStream: true,
      refuses,
      read: ({ pieces }) => readBackup(toStream(pieces)),
    },
    usage: {
      samples: [Buffer.from(formatUsageLine([USAGE]))],
      refuses,
      read: ({ bytes }) => readBackup(withEnd(members({ [RECORDS]: bytes }), BACKUP_SUM)),
    },
    ...mapValues(documents, (sample, name) => ({
      samples: [sample],
      refuses,
      read: ({ bytes }) => readBackup(withEnd(members({ [name]: bytes }), BACKUP_SUM)),
    })),
  };
};
