// Loaded into each thread of a daemon: appends the path of each flushed file to FLUSH_LOG.
import { appendFileSync, readlinkSync } from "node:fs";
import files from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";

const { open } = files;
files.open = async (...args) => {
  const file = await open(...args);
  const { sync } = file;
  file.sync = () => {
    appendFileSync(process.env.FLUSH_LOG, `${readlinkSync(`/proc/self/fd/${file.fd}`)}\n`);
    return sync.call(file);
  };
  return file;
};
syncBuiltinESMExports();
