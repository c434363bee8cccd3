import { type DummyRuleMap, defineConfig } from "oxlint";

interface Refusal {
  readonly selector: string;
  readonly message: string;
}

/** These complete the category `correctness` to the strict preset of typescript-eslint. */
const STRICT_RULES = [
  "no-array-constructor",
  "no-useless-constructor",
  "no-var",
  "prefer-const",
  "prefer-rest-params",
  "prefer-spread",
  "typescript/no-deprecated",
  "typescript/no-dynamic-delete",
  "typescript/no-empty-object-type",
  "typescript/no-explicit-any",
  "typescript/no-extraneous-class",
  "typescript/no-generated-empty-object-type",
  "typescript/no-invalid-void-type",
  "typescript/no-misused-promises",
  "typescript/no-mixed-enums",
  "typescript/no-namespace",
  "typescript/no-non-null-asserted-nullish-coalescing",
  "typescript/no-non-null-assertion",
  "typescript/no-require-imports",
  "typescript/no-unnecessary-boolean-literal-compare",
  "typescript/no-unnecessary-template-expression",
  "typescript/no-unnecessary-type-annotations",
  "typescript/no-unnecessary-type-arguments",
  "typescript/no-unnecessary-type-assertion",
  "typescript/no-unnecessary-type-constraint",
  "typescript/no-unnecessary-type-conversion",
  "typescript/no-unnecessary-type-parameters",
  "typescript/no-unsafe-argument",
  "typescript/no-unsafe-assignment",
  "typescript/no-unsafe-call",
  "typescript/no-unsafe-enum-assignment",
  "typescript/no-unsafe-enum-comparison",
  "typescript/no-unsafe-function-type",
  "typescript/no-unsafe-member-access",
  "typescript/no-unsafe-never",
  "typescript/no-unsafe-return",
  "typescript/only-throw-error",
  "typescript/prefer-literal-enum-member",
  "typescript/prefer-promise-reject-errors",
  "typescript/prefer-reduce-type-parameter",
  "typescript/prefer-return-this-type",
  "typescript/related-getter-setter-pairs",
  "typescript/restrict-comparison-operands",
  "typescript/unified-signatures",
  "typescript/use-unknown-in-catch-callback-variable",
];

/** Calls that make behaviour depend on the outside; they come in through ports. */
const impure = [
  { object: "Date", property: "now", message: "take a Clock" },
  { object: "performance", property: "now", message: "take a Clock" },
  { object: "Math", property: "random", message: "take a Random" },
];

const ownOutput = ["stdout", "stderr"].map((property) => ({
  object: "process",
  property,
  message: "print with io.out or io.err, which escape control characters",
}));

const mistakes = [
  {
    selector: "ObjectExpression > SpreadElement > ObjectExpression",
    message: "write the properties out: a spread literal escapes the excess property check",
  },
];

const sourceSyntax = [
  ...mistakes,
  { selector: "ExportDefaultDeclaration", message: "use a named export" },
  { selector: "TSEnumDeclaration", message: "use a union of strings" },
];

const sandboxRowWrites = [
  "Property[key.name='table'][value.value='sandbox']",
  "MemberExpression[object.callee.property.name='table'][object.arguments.0.value='sandbox'][property.name=/^(put|delete)$/]",
  "CallExpression[callee.name='toSandboxWrites']",
].map((selector) => ({
  selector,
  message: "only control/sandboxes/state/sandbox.ts writes a sandbox's row",
}));

/** Selectors know no types, so they miss a function that is assigned by its name. */
const assignedFunctions = [
  "AssignmentExpression[left.type='MemberExpression'][left.object.type!='ThisExpression']:matches([right.type=/FunctionExpression$/], [right.callee.property.name='bind'], [right.callee.name=/^create[A-Z]/])",
  "CallExpression[callee.object.name='Object'][callee.property.name='assign'] > ObjectExpression:not(:first-child) > Property > :function",
].map((selector) => ({
  selector,
  message: "pass this to the constructor or the call, or subscribe: an assignment hides a circle",
}));

/** A spread also passes what a module's type does not name, and hides what the module depends on. */
const spreadDependencies = {
  selector:
    ":matches(CallExpression, NewExpression, VariableDeclarator:not([id.typeAnnotation])) > ObjectExpression > SpreadElement[argument.type=/^(Identifier|MemberExpression|CallExpression)$/]",
  message: "pass each dependency by its name",
};

const TEST_CALL =
  "CallExpression:matches([callee.name=/^(it|test|describe|(before|after)(All|Each))$/], [callee.callee.object.name=/^(it|test|describe)$/])";
const testSyntax = [
  {
    selector: `:matches(${TEST_CALL}, Property[key.name='timeout']) > Literal[value>=10000]`,
    message: "write scaled(MS), so that the time limit grows on a slow host",
  },
  {
    selector: `${TEST_CALL} > ObjectExpression > Property[key.name='retry']`,
    message: "retry no test: find the cause of its failure",
  },
];

const refuseSyntax = (...selectors: readonly Refusal[]): DummyRuleMap => ({
  "eslint-js/no-restricted-syntax": ["error", ...selectors],
});

/** Refuses files by their path. */
const refuseFiles = (message: string, files: string[], excludeFiles: string[] = []) => ({
  files,
  excludeFiles,
  rules: refuseSyntax({ selector: "Program", message }),
});

const setRules = (level: "error" | "off", names: readonly string[]): DummyRuleMap =>
  Object.fromEntries(names.map((name) => [name, level]));

// No rule limits the width of lines: layout is left to Prettier.
export default defineConfig({
  ignorePatterns: ["src/ui/assets", "src/client/api/schema.ts", "test/fixtures/released"],
  options: { typeAware: true },
  plugins: ["typescript"],
  jsPlugins: [{ name: "eslint-js", specifier: "oxlint-plugin-eslint" }],
  categories: { correctness: "error" },
  rules: {
    ...setRules("error", STRICT_RULES),
    "typescript/ban-ts-comment": ["error", { minimumDescriptionLength: 10 }],
    "typescript/restrict-plus-operands": [
      "error",
      {
        allowAny: false,
        allowBoolean: false,
        allowNullish: false,
        allowNumberAndString: false,
        allowRegExp: false,
      },
    ],
    "typescript/return-await": ["error", "error-handling-correctness-only"],
    "no-unused-vars": ["error", { ignoreRestSiblings: true }],
    ...setRules("off", [
      // Control characters are what these expressions remove.
      "no-control-regex",
      // These misread `??=`, and an array of strings that may be empty.
      "no-cond-assign",
      "no-unused-private-class-members",
      "typescript/require-array-sort-compare",
    ]),
    ...refuseSyntax(...mistakes),
  },
  overrides: [
    // Scripts run as they are, and many of their values have no type.
    {
      files: ["**/*.{mjs,cjs}"],
      rules: setRules("off", [
        ...STRICT_RULES.filter((name) => name.startsWith("typescript/")),
        "typescript/await-thenable",
        "typescript/no-base-to-string",
        "typescript/no-floating-promises",
        "typescript/no-implied-eval",
        "typescript/no-useless-default-assignment",
        "typescript/restrict-template-expressions",
        "typescript/restrict-plus-operands",
        "typescript/unbound-method",
      ]),
    },
    {
      files: ["src/**"],
      excludeFiles: ["src/system/clock.ts", "src/system/random.ts"],
      rules: { "no-restricted-properties": ["error", ...impure], "no-console": "error" },
    },
    {
      files: ["src/{cli,client}/**"],
      excludeFiles: ["src/cli/{main,kit/terminal,host-check/cleaner}.ts"],
      rules: { "no-restricted-properties": ["error", ...impure, ...ownOutput] },
    },
    {
      files: ["src/**"],
      rules: {
        ...refuseSyntax(...sourceSyntax),
        "no-warning-comments": ["error", { location: "anywhere" }],
      },
    },
    { files: ["src/daemon/**"], rules: refuseSyntax(...sourceSyntax, ...sandboxRowWrites) },
    {
      files: ["src/daemon/{control,start}/**"],
      rules: refuseSyntax(...sourceSyntax, ...sandboxRowWrites, ...assignedFunctions),
    },
    {
      files: ["src/daemon/start/*.ts"],
      // These spread options and settings.
      excludeFiles: ["src/daemon/start/{bucket-client,refs-thread,secrets,serve}.ts"],
      rules: refuseSyntax(
        ...sourceSyntax,
        ...sandboxRowWrites,
        ...assignedFunctions,
        spreadDependencies,
      ),
    },
    {
      files: ["src/daemon/control/sandboxes/state/{sandbox,sandbox-row}.ts"],
      rules: refuseSyntax(...sourceSyntax, ...assignedFunctions),
    },
    refuseFiles("name the file after its job, in lower case with dashes", [
      "src/**/*[A-Z_ .]*.ts",
      "src/**/{util,utils,helper,helpers,common,manager,misc}.ts",
    ]),
    refuseFiles(
      "move the file into a folder that names its job",
      ["src/{client,domain,daemon}/*.ts", "src/daemon/{cli,http,runtime}/*.ts"],
      ["src/domain/{core,index}.ts", "src/daemon/{main,cli/run,runtime/drivers}.ts"],
    ),
    {
      files: ["test/**"],
      rules: {
        ...refuseSyntax(...mistakes, ...testSyntax),
        ...setRules("off", [
          "no-empty-pattern",
          "no-unsafe-optional-chaining",
          "require-yield",
          "typescript/no-non-null-assertion",
          "typescript/no-unsafe-argument",
          "typescript/no-unsafe-assignment",
          "typescript/no-unsafe-member-access",
          "typescript/no-unsafe-never",
        ]),
      },
    },
  ],
});
