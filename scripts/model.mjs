// Runs the model-based test in test/model: `npm run test:model -- --minutes N --seed S`.
import { pathToFileURL } from "node:url";
import { compileProgram } from "./lib/program.mjs";

await import(pathToFileURL(await compileProgram("test/model/main.ts")).href);
