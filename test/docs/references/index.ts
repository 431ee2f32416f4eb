import { commandsPage } from './commands.js'
import { labelsPage } from './labels.js'
import { problemsPage } from './problems.js'

/** The generators of pages, by path. */
export const REFERENCES: Readonly<Record<string, () => string | Promise<string>>> = {
  'docs/reference/commands.md': commandsPage,
  'docs/reference/labels.md': labelsPage,
  'docs/reference/problems.md': problemsPage,
}
