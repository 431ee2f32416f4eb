import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { listIfPresent, parseJson, type RepairContext, stringifyJson } from '../common/index.js'
import type { ContainerRecord } from './container/record.js'

/** The directories below the data root that have a subdirectory for each container: its logs, and its writable layer. */
const containerDirs = (dataRoot: string): string[] => [
  join(dataRoot, existsSync(join(dataRoot, 'containers')) ? 'containers' : 'docker/containers'),
  join(dataRoot, 'image/containers'),
]

/** The IDs of the containers that have files in the data root. */
export async function containersOnDisk(dataRoot: string): Promise<Set<string>> {
  const names = await Promise.all(containerDirs(dataRoot).map(listIfPresent))
  return new Set(names.flat().filter((name) => /^[0-9a-f]{64}$/.test(name)))
}

/**
 * Makes what is left of the containers' records consistent with their files, so that the next start removes nothing. A
 * lost write may have been a creation, a rename or a removal. Changes `records`, which are JSON by ID.
 */
export async function reconcileContainerRecords(
  dataRoot: string,
  records: Map<string, Buffer>,
  repair: RepairContext,
): Promise<void> {
  const dirs = containerDirs(dataRoot)
  const onDisk = await containersOnDisk(dataRoot)
  for (const id of onDisk) {
    if (records.has(id)) continue
    const name = await nameIn(join(dirs[0]!, id))
    for (const path of dirs.map((dir) => join(dir, id)).filter((p) => existsSync(p)))
      repair.report(
        path,
        `the record of container ${name ?? id} is lost; moved to ${await repair.quarantine.move(path)}`,
      )
  }
  const names = new Set<string>()
  const parsed = [...records.values()].map((json) => parseJson(json.toString()) as ContainerRecord)
  for (const record of parsed.sort((a, b) => b.createdMs - a.createdMs)) {
    const dir = join(dirs[0]!, record.id)
    if (!onDisk.has(record.id)) {
      records.delete(record.id)
      repair.report(dir, `container ${record.name} has no files, so it had been removed; dropped its record`)
      continue
    }
    if (names.has(record.name)) {
      const name = `${record.name}-${record.id.slice(0, 12)}`
      repair.report(dir, `a newer container has the name ${record.name}; renamed this one to ${name}`)
      records.set(record.id, Buffer.from(stringifyJson({ ...record, name })))
    }
    names.add(record.name)
  }
}

/** The container's name, from the file for monitoring tools; null if that is unreadable too. */
async function nameIn(dir: string): Promise<string | null> {
  try {
    return (parseJson(await readFile(join(dir, 'config.v2.json'), 'utf8')) as { Name: string }).Name.slice(1)
  } catch {
    return null
  }
}
