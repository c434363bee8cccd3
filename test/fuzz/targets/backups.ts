/** Backups: the whole file, and its documents inside a file with the right checksum. */
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { BACKUP_SUM, END, HEADER, RECORDS } from "../../../src/daemon/control/backups/format.ts";
import { readBackup } from "../../../src/daemon/control/backups/read.ts";
import { member, withEnd } from "../../../src/daemon/control/bundles/write.ts";
import { backupHeaderSchema } from "../../../src/domain/index.ts";
import { templateValue } from "../../support/storage.ts";
import { generateExamples } from "../examples.ts";
import { toBytes, codes, mapValues, toStream, type Target } from "../target.ts";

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
    ...mapValues(documents, (sample, name) => ({
      samples: [sample],
      refuses,
      read: ({ bytes }) => readBackup(withEnd(members({ [name]: bytes }), BACKUP_SUM)),
    })),
  };
};
