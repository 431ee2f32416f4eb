// The LevelDB databases of containers, images and tasks.
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type Damage,
  finishRewrite,
  listIfPresent,
  type RepairContext,
  rewriteRecords,
  type SalvagedRecords,
  type ScanResult,
  salvageRecords,
  verifyRecords,
} from '../../common/index.js'
import { containersOnDisk, reconcileContainerRecords } from '../../engine/index.js'
import { checkImageConfigs, hasImageFiles, reconcileImageRecords, repairBlobs } from '../../runtime/index.js'

type Database = 'containers' | 'images' | 'tasks'

const pathsIn = (dataRoot: string): Record<Database, string> => ({
  containers: join(dataRoot, 'engine'),
  images: join(dataRoot, 'image/images.db'),
  tasks: join(dataRoot, 'swarm/worker'),
})

/** Whether there are files that a database describes. It is created before them, so it must exist then. */
const HAS_FILES: Record<Database, (dataRoot: string) => Promise<boolean>> = {
  containers: async (dataRoot) => (await containersOnDisk(dataRoot)).size > 0,
  images: (dataRoot) => hasImageFiles(join(dataRoot, 'image')),
  tasks: async () => false,
}

async function read<T extends ScanResult>(
  dataRoot: string,
  name: Database,
  scan: (path: string) => Promise<T>,
): Promise<T> {
  const path = pathsIn(dataRoot)[name]
  const found = await scan(path)
  if (found.exists || found.hasLoss || !(await HAS_FILES[name](dataRoot))) return found
  return { ...found, damage: [{ file: path, detail: 'the database is missing' }], hasLoss: true }
}

/** Otherwise the database of tasks is what an interrupted `swarm leave` has left. */
const isInSwarm = (dataRoot: string): boolean => existsSync(join(dataRoot, 'swarm/node.json'))

/** Returns the damage in the databases and in the configurations of images. */
export async function checkDatabases(dataRoot: string): Promise<Damage[]> {
  const [containers, images, tasks] = await Promise.all([
    read(dataRoot, 'containers', verifyRecords),
    read(dataRoot, 'images', salvageRecords),
    isInSwarm(dataRoot) ? read(dataRoot, 'tasks', verifyRecords) : null,
  ])
  const configs = await checkImageConfigs(join(dataRoot, 'image'), images.records)
  return [...containers.damage, ...images.damage, ...configs, ...(tasks?.damage ?? [])]
}

/** Replaces each damaged database by one with its readable records. */
export async function repairDatabases(dataRoot: string, repair: RepairContext): Promise<void> {
  const paths = pathsIn(dataRoot)
  for (const path of Object.values(paths)) await finishRewrite(path)
  // Files are moved before the database is replaced. If that is interrupted, the daemon still refuses to start.
  const rewrite = async (path: string, found: SalvagedRecords, reconcile: () => Promise<void>): Promise<void> => {
    for (const { file, detail } of found.damage) repair.report(file, `is damaged: ${detail}`)
    if (found.damage.length === 0 && !found.hasLoss) return
    if (found.hasLoss) await reconcile()
    await rewriteRecords(path, found.records, repair.quarantine)
    const outcome = found.hasLoss ? 'some may be lost or out of date' : 'nothing was lost'
    repair.report(path, `rewritten with ${found.records.size} records; ${outcome}`)
  }

  const containers = await read(dataRoot, 'containers', salvageRecords)
  await rewrite(paths.containers, containers, async () => {
    await reconcileContainerRecords(dataRoot, containers.records, repair)
    // A start removes volumes with this file unless a container has them.
    for (const name of await listIfPresent(join(dataRoot, 'volumes'))) {
      const marker = join(dataRoot, 'volumes', name, 'unclaimed')
      if (existsSync(marker)) await rm(marker)
    }
  })

  const root = join(dataRoot, 'image')
  const hasLostBlobs = await repairBlobs(root, repair)
  const images = await read(dataRoot, 'images', salvageRecords)
  await rewrite(paths.images, { ...images, hasLoss: images.hasLoss || hasLostBlobs }, () => {
    const imageOf = (json: Buffer): string => (JSON.parse(json.toString()) as { image: string }).image
    const used = new Map([...containers.records].map(([id, json]) => [id, imageOf(json)]))
    return reconcileImageRecords(root, { records: images.records, containers: used }, repair)
  })

  // The managers send the assignments again.
  if (isInSwarm(dataRoot)) await rewrite(paths.tasks, await read(dataRoot, 'tasks', salvageRecords), async () => {})
}
