// npm run changed-rows [-- REVISION]: lists the rows of the reference's tables that have changed or gone since the last release.
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { previousRevision } from './previous-release.js'
import { changedRows } from './table-rows.js'

const DIRECTORY = 'docs/reference/'
const revision = process.argv[2] ?? previousRevision()
const git = (...args: string[]): string => execFileSync('git', args, { encoding: 'utf8', maxBuffer: 2 ** 26 })
const pages = (paths: readonly string[], read: (path: string) => string): Map<string, string> =>
  new Map(paths.filter((path) => /(?<!upgrade-notes)\.md$/.test(path)).map((path) => [path, read(path)]))

const rows = changedRows(
  pages(git('ls-tree', '--name-only', revision, DIRECTORY).split('\n'), (path) => git('show', `${revision}:${path}`)),
  pages(
    readdirSync(DIRECTORY).map((name) => DIRECTORY + name),
    (path) => readFileSync(path, 'utf8'),
  ),
)
for (const { page, before, after } of rows) console.log(`${page}\n- ${before}${after ? `\n+ ${after}` : ''}`)
console.log(`${rows.length} rows have changed or gone since ${revision}`)
