// The direction of imports between the folders of each package (docs/architecture.md, "Folders"). Imports of types count.
/** The files directly in src/manager. */
const ASSEMBLY = 'the assembly'

/** "PACKAGE/FOLDER", or null for a file that every folder of its package may import. */
function folderOf(path) {
  const [, name, first, rest] = path.split('/')
  if (rest === undefined) return name === 'manager' && !first.startsWith('contract.') ? ASSEMBLY : null
  return `${name}/${first}`
}

/** The one folder that has levels of its own. Other folders import only its index.ts. */
const DEPLOYS = 'src/manager/deploys/'

/** Returns the folders of an import's two files. Within `DEPLOYS`, these are its subfolders. */
function foldersOf(paths) {
  if (!paths.every((path) => path.startsWith(DEPLOYS))) return paths.map(folderOf)
  return paths.map((path) => path.split('/').slice(1, 4).join('/'))
}

const isWithinPackage = ([file, target]) => file.split('/')[1] === target.split('/')[1]

/** @param imports pairs of a file and a file that it imports, both relative to the checkout */
export function folderLevelErrors(imports) {
  const errors = []
  /** For each folder, the folders that it imports, each with a file that does. */
  const uses = new Map()
  for (const [file, target] of imports.filter(isWithinPackage)) {
    const [from, to] = foldersOf([file, target])
    if (target.startsWith(DEPLOYS) && !file.startsWith(DEPLOYS) && target !== `${DEPLOYS}index.js`)
      errors.push(`${file} imports ${target}: import ${DEPLOYS}index.ts instead`)
    if (!from || !to || from === to || from === ASSEMBLY) continue
    if (to === ASSEMBLY || to === 'manager/control')
      errors.push(`${file} imports ${target}: only ${ASSEMBLY} may import it`)
    else uses.set(from, (uses.get(from) ?? new Map()).set(to, file))
  }
  const done = new Set()
  const visit = (path) => {
    const folder = path.at(-1)
    if (done.has(folder)) return
    for (const next of uses.get(folder)?.keys() ?? []) {
      if (!path.includes(next)) visit([...path, next])
      else {
        const cycle = path.slice(path.indexOf(next))
        const steps = cycle.map((from, i) => [from, cycle[i + 1] ?? next])
        errors.push(`import cycle: ${steps.map(([from, to]) => `${uses.get(from).get(to)} imports ${to}/`).join(', ')}`)
      }
    }
    done.add(folder)
  }
  for (const folder of uses.keys()) visit([folder])
  return errors
}

/** Imports of the product's rules or the API's types by the general tools, which are the files directly in src/common. */
export const commonToolErrors = (imports) =>
  imports
    .filter(
      ([file, target]) => /^src\/common\/(?!index\.ts)[^/]+$/.test(file) && /^src\/common\/(rules|api)\//.test(target),
    )
    .map(([file, target]) => `${file} imports ${target}: move it to that folder, since it is no general tool`)

/** Differences between the manager's imports and their drawing in `page`, the text of docs/architecture.md. */
export function managerDrawingErrors(imports, page) {
  const section = page.slice(page.indexOf('## The manager'))
  const drawn = [...section.matchAll(/│ (.+)/g)].flatMap(([, row]) => row.split(/ +/).map((name) => `manager/${name}`))
  const errors = new Set()
  for (const [file, target] of imports) {
    const from = folderOf(file)
    const position = drawn.indexOf(from)
    if (!from?.startsWith('manager/')) continue
    if (position < 0) errors.add(`add ${from} to "The manager" in docs/architecture.md`)
    else if (drawn.slice(0, position).includes(folderOf(target)))
      errors.add(`${file} imports ${target}, which docs/architecture.md draws before ${from}`)
  }
  return [...errors]
}
