// Installs npm packages, builds dist/, and provides the named needs of setup/needs.mjs.
// node scripts/setup.mjs [NEED...]
import { provide } from "./setup/provide.mjs";

provide(process.argv.slice(2));
