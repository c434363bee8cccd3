import tseslint from "typescript-eslint";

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

/** Refuses files by their path. */
const refuseFiles = (message, files, ignores = []) => ({
  files,
  ignores,
  rules: { "no-restricted-syntax": ["error", { selector: "Program", message }] },
});

// No rule limits the width of lines: layout is left to Prettier.
export default tseslint.config(
  {
    ignores: [
      "dist",
      "node_modules",
      "coverage",
      "src/ui/assets",
      "src/client/api/schema.ts",
      "test/fixtures/released",
    ],
  },
  ...tseslint.configs.strictTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
      "@typescript-eslint/no-confusing-void-expression": "off",
      "@typescript-eslint/no-unnecessary-condition": "off",
      "@typescript-eslint/require-await": "off",
      // A port hands out an opaque node; its adapter knows its own class again.
      "@typescript-eslint/no-unsafe-class-instance-assignment": "off",
      "@typescript-eslint/no-unused-vars": ["error", { ignoreRestSiblings: true }],
      "no-restricted-syntax": ["error", ...mistakes],
    },
  },
  // Scripts run as they are, before anything is compiled.
  { files: ["**/*.mjs", "vitest.config.ts"], ...tseslint.configs.disableTypeChecked },
  // These check the version of Node.js, also where ES modules cannot be loaded.
  {
    files: ["**/*.cjs"],
    extends: [tseslint.configs.disableTypeChecked],
    rules: { "@typescript-eslint/no-require-imports": "off" },
  },
  {
    files: ["src/**"],
    ignores: ["src/system/clock.ts", "src/system/random.ts"],
    rules: {
      "no-restricted-properties": ["error", ...impure],
      "no-console": "error",
    },
  },
  {
    files: ["src/{cli,client}/**"],
    ignores: ["src/cli/{main,kit/terminal,host-check/cleaner}.ts"],
    rules: { "no-restricted-properties": ["error", ...impure, ...ownOutput] },
  },
  {
    files: ["src/**"],
    rules: {
      "no-restricted-syntax": ["error", ...sourceSyntax],
      "no-warning-comments": ["error", { location: "anywhere" }],
    },
  },
  {
    files: ["src/daemon/**"],
    rules: { "no-restricted-syntax": ["error", ...sourceSyntax, ...sandboxRowWrites] },
  },
  {
    files: ["src/daemon/{control,start}/**"],
    rules: {
      "no-restricted-syntax": ["error", ...sourceSyntax, ...sandboxRowWrites, ...assignedFunctions],
    },
  },
  {
    files: ["src/daemon/start/*.ts"],
    // These spread options and settings.
    ignores: ["src/daemon/start/{bucket-client,refs-thread,secrets,serve}.ts"],
    rules: {
      "no-restricted-syntax": [
        "error",
        ...sourceSyntax,
        ...sandboxRowWrites,
        ...assignedFunctions,
        spreadDependencies,
      ],
    },
  },
  {
    files: ["src/daemon/control/sandboxes/state/{sandbox,sandbox-row}.ts"],
    rules: { "no-restricted-syntax": ["error", ...sourceSyntax, ...assignedFunctions] },
  },
  refuseFiles("name the file after its job, in lower case with dashes", [
    "src/**/*[^a-z0-9-]*.ts",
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
      "no-restricted-syntax": ["error", ...mistakes, ...testSyntax],
      "@typescript-eslint/no-non-null-assertion": "off",
      "@typescript-eslint/no-unsafe-assignment": "off",
      "@typescript-eslint/no-unsafe-member-access": "off",
      "@typescript-eslint/no-unsafe-argument": "off",
      "@typescript-eslint/no-unsafe-never": "off",
    },
  },
);
