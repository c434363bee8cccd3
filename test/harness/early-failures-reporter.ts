/** Prints a failure at once, because Vitest does so only at the end of a run, which can take hours. */
import type { Reporter, TestCase, TestModule, TestSuite } from "vitest/node";
import type { SerializedError } from "vitest";

function printErrors(name: string, errors: readonly SerializedError[] = []): void {
  for (const { stack, message, diff = "" } of errors)
    console.error(`FAILED ${name}\n${stack ?? message}\n${String(diff)}`);
}

export class EarlyFailuresReporter implements Reporter {
  onTestCaseResult(test: TestCase): void {
    printErrors(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors);
  }

  onTestSuiteResult(suite: TestSuite): void {
    printErrors(`${suite.module.relativeModuleId} > ${suite.fullName}`, suite.errors());
  }

  onTestModuleEnd(file: TestModule): void {
    printErrors(file.relativeModuleId, file.errors());
  }
}
