// Runs scripts/NAME.mjs after checking the version of Node.js: node scripts/run.cjs NAME [ARGUMENT...]
// An ES module cannot check that itself, because its imports are parsed and linked before it runs.
require("./setup/node-version.cjs").checkNodeVersion();

const name = process.argv[2];
process.argv.splice(1, 2, `${__dirname}/${name}.mjs`);
// As for a main module, a top-level `await` that never ends must not count as a success.
const failUnfinished = () => (process.exitCode = 13);
process.once("beforeExit", failUnfinished);
import(`./${name}.mjs`).then(() => process.off("beforeExit", failUnfinished));
