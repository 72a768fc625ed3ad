// Configures ESLint for tests/tidy/lint.py. The patterns are relative to the top of the repository.
import js from "@eslint/js";
import globals from "globals";

const consoleFiles = ["src/**"];

export default [
  js.configs.recommended,
  { files: consoleFiles, languageOptions: { globals: globals.browser } },
  { ignores: consoleFiles, languageOptions: { globals: globals.nodeBuiltin } },
  { files: ["**/*.cjs"], languageOptions: { globals: globals.node } },
];
