import js from '@eslint/js';
// typescript-eslint cannot use TypeScript 7, so package.json installs version 6 as "typescript". "@typescript/native" provides tsc.
import typescript from 'typescript-eslint';

// The tests and hosts are CommonJS, as in a project with Jest's defaults.
const globals = ['AbortController', 'AbortSignal', 'Buffer', 'URL', '__dirname', 'console', 'fetch', 'process', 'afterEach', 'expect', 'jest', 'test'];
const commonJS = {
  files: ['test/**/*.cjs'],
  languageOptions: { sourceType: 'commonjs', globals: Object.fromEntries(globals.map((name) => [name, 'readonly'])) },
  rules: { '@typescript-eslint/no-require-imports': 'off' },
};

export default [{ ignores: ['build'] }, js.configs.recommended, ...typescript.configs.recommended, commonJS];
