// The five parts of src/manager, each of which imports only those before it (docs/architecture.md, "The manager").

/** The folders and single files of each part, lowest first. A file that is named here does not belong to its folder's part. */
const PARTS = {
  swarm: `
    access allocator audit ca derived-state dispatcher feature history images ipam jobs keys labels leader logs node-proxy
    node-reports objects orchestrator placement registries scheduler secrets store volume-model
    alerts/past-problem problems/contract problems/missing-nodes problems/problem-key problems/projects usage/measured-usage`,
  data: 'backups failover protection volumes',
  gateway: 'gateway dispatcher/gateway-feed',
  projects: `
    deploys one-off project-policy project-tasks quotas releases stack-policy
    problems/data-rollback-advice problems/rollback-advice`,
  operations: `
    alerts autoscale availability checklist explain forecast log-retention maintenance operations problems rebalance timeline
    usage`,
  // It assembles the five.
  control: 'control',
}

const NAMES = Object.keys(PARTS)
const PART_BY_PATH = new Map(
  Object.entries(PARTS).flatMap(([part, paths]) => paths.match(/\S+/g).map((path) => [path, part])),
)
const MANAGER = 'src/manager/'

/** Returns the folder of the manager that has the file, or null for other files and those directly in src/manager. */
const folderOf = (path) => /^src\/manager\/([^/]+)\//.exec(path)?.[1] ?? null

const partOf = (path) =>
  PART_BY_PATH.get(path.slice(MANAGER.length).replace(/\.[jt]s$/, '')) ?? PART_BY_PATH.get(folderOf(path))

/**
 * Returns a message for each import of a later part, and for each exception that is no longer needed.
 *
 * @param {[string, string][]} imports pairs of a file and a file that it imports, both relative to the checkout
 * @param {string[]} exceptions the files that may still import a later part, relative to src/manager
 * @returns {string[]}
 */
export function managerPartErrors(imports, exceptions) {
  const errors = new Set()
  const unneeded = new Set(exceptions)
  for (const [file, target] of imports) {
    if (!folderOf(file)) continue
    const from = partOf(file)
    const to = folderOf(target) && partOf(target)
    if (!from) errors.add(`add ${MANAGER}${folderOf(file)} to a part in scripts/manager-parts.mjs`)
    if (!from || !to || NAMES.indexOf(to) <= NAMES.indexOf(from)) continue
    const name = file.slice(MANAGER.length)
    unneeded.delete(name)
    if (!exceptions.includes(name)) errors.add(`${file} imports ${target}: the part "${from}" may not import "${to}"`)
  }
  for (const name of unneeded) errors.add(`${name} imports no later part: remove it from scripts/upward-imports.txt`)
  return [...errors]
}
