// Rejects imports from a TypeScript project in src/ that the importer's tsconfig.json does not reference.
// The compiler alone allows them through transitive references. Also rejects cycles between the folders of a package.
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { commonToolErrors, folderLevelErrors, managerDrawingErrors } from './folder-levels.mjs'
import { managerPartErrors } from './manager-parts.mjs'

const filesOf = (dir) => readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((f) => join(dir, f))
const all = filesOf('src')
/** Innermost first: raft/core is nested in another project. */
const projects = all
  .filter((f) => f.endsWith('/tsconfig.json'))
  .map(dirname)
  .sort((a, b) => b.length - a.length)
const projectOf = (path) => projects.find((project) => path.startsWith(`${project}/`))
const allowed = new Map(
  projects.map((project) => {
    const { references = [] } = JSON.parse(readFileSync(join(project, 'tsconfig.json'), 'utf8'))
    return [project, new Set([project, ...references.map((r) => join(project, r.path))])]
  }),
)

const wrong = []
const imports = []
for (const file of all.filter((f) => /\.(c?ts|tsx)$/.test(f))) {
  const project = projectOf(file)
  for (const [, path] of readFileSync(file, 'utf8').matchAll(/\b(?:from|import)[\s(]*'(\.{1,2}\/[^']+)'/g)) {
    imports.push([file, join(dirname(file), path)])
    const from = projectOf(join(dirname(file), path))
    if (!allowed.get(project)?.has(from))
      wrong.push(`${file} imports ${path}: ${project}/tsconfig.json does not name ${from}`)
  }
}
wrong.push(...folderLevelErrors(imports), ...commonToolErrors(imports))
wrong.push(...managerDrawingErrors(imports, readFileSync('docs/architecture.md', 'utf8')))
const upwardImports = readFileSync('scripts/upward-imports.txt', 'utf8').match(/^[^#\s]\S*/gm) ?? []
wrong.push(...managerPartErrors(imports, upwardImports))
if (wrong.length > 0) console.error(wrong.join('\n'))
process.exit(wrong.length > 0 ? 1 : 0)
