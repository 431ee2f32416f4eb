// The direction of imports between the folders of each package (docs/architecture.md, "Folders"). Imports of types count.
/** The files directly in src/manager. */
const ASSEMBLY = 'the assembly'

/** "PACKAGE/FOLDER", or null for a file that every folder of its package may import. */
function folderOf(path) {
  const [, name, first, rest] = path.split('/')
  if (rest === undefined) return name === 'manager' && !first.startsWith('contract.') ? ASSEMBLY : null
  // The helpers for objects take the store's views, and its indexes use them.
  return name === 'manager' && first === 'objects' ? 'manager/store' : `${name}/${first}`
}

const isWithinPackage = ([file, target]) => file.split('/')[1] === target.split('/')[1]

/** @param imports pairs of a file and a file that it imports, both relative to the checkout */
export function folderLevelErrors(imports) {
  const errors = []
  /** For each folder, the folders that it imports, each with a file that does. */
  const uses = new Map()
  for (const [file, target] of imports.filter(isWithinPackage)) {
    const [from, to] = [folderOf(file), folderOf(target)]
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
