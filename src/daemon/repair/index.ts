// Damage in the data root: the check before each start, and `shoald --repair` (docs/internals/damage.md).
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  damagedError,
  invalid,
  type Logger,
  listIfPresent,
  Quarantine,
  REPAIR_REMEDY,
  type RepairContext,
  ShoalError,
} from '../../common/index.js'
import { migrateDataRoot } from '../data-root-format.js'
import { checkDatabases, repairDatabases } from './databases.js'
import { checkRecordFiles, repairRecordFiles } from './record-files.js'
import { checkCertificates, repairSwarm } from './swarm.js'

/** How many damaged files `docker info` lists. */
const WARNINGS_MAX = 10

/**
 * Verifies the stores before any is opened, because the components remove what has no record. Returns warnings for
 * `docker info` about damage that affects only one object.
 *
 * @throws internal `damaged`
 */
export async function checkDataRoot(dataRoot: string, logger: Logger): Promise<string[]> {
  await refuseDockerdRoot(dataRoot)
  const certificate = await checkCertificates(join(dataRoot, 'swarm'))
  const findings = [
    ...(await checkDatabases(dataRoot)).map((damage) => ({ ...damage, blocksStart: true })),
    ...(await checkRecordFiles(dataRoot)),
    ...(certificate ? [certificate] : []),
  ]
  const damage = findings.map(({ file, detail }) => ({ file, detail }))
  if (findings.some((f) => f.blocksStart)) throw damagedError(damage)
  for (const found of damage) logger.error('file is damaged', { ...found, remedy: REPAIR_REMEDY })
  return damage.slice(0, WARNINGS_MAX).map((d) => `WARNING: ${d.file} is damaged: ${d.detail}; ${REPAIR_REMEDY}`)
}

/** dockerd's containers have no records here, so they would be taken for damage. */
async function refuseDockerdRoot(dataRoot: string): Promise<void> {
  if (existsSync(join(dataRoot, 'engine'))) return
  const dir = join(dataRoot, 'containers')
  if ((await listIfPresent(dir)).some((id) => existsSync(join(dir, id, 'hostconfig.json'))))
    throw invalid(
      'dockerdDataRoot',
      `${dataRoot} is the data root of dockerd: give shoald another --data-root, and copy the containers with \`shoal migrate docker\``,
    )
}

/** What a repair needs of the program. */
export interface RepairModules {
  readonly version: string
  readonly nowMs: number
  readonly logger: Logger
  readonly print: (line: string) => void
}

/** `shoald --repair`. The caller holds the lock of the data root. Returns whether no damage remains. */
export async function repairDataRoot(
  dataRoot: string,
  { version, nowMs, logger, print }: RepairModules,
): Promise<boolean> {
  await refuseDockerdRoot(dataRoot)
  const quarantine = new Quarantine(dataRoot, nowMs)
  let [reports, failures] = [0, 0]
  const repair: RepairContext = {
    quarantine,
    report(file, text) {
      reports++
      print(`${file}: ${text}`)
    },
    fail(file, text) {
      failures++
      repair.report(file, text)
    },
  }
  await migrateDataRoot(dataRoot, version, logger).catch(async (caught: unknown) => {
    const { code, fields } = ShoalError.from(caught)
    // This version cannot have written a later format.
    if (code !== 'badFormatFile' && !(code === 'newerFormat' && fields.writtenBy === version)) throw caught
    const file = join(dataRoot, 'format')
    repair.report(file, `was damaged; moved to ${await quarantine.move(file)} and written again`)
    await migrateDataRoot(dataRoot, version, logger)
  })
  await repairRecordFiles(dataRoot, repair)
  await repairSwarm(join(dataRoot, 'swarm'), repair, logger)
  await repairDatabases(dataRoot, repair)

  if (reports === 0) print(`No damage found in ${dataRoot}`)
  if (existsSync(quarantine.dir))
    print(`The damaged files are in ${quarantine.dir}; remove it when you no longer need it`)
  if (reports > 0) print(failures === 0 ? 'Repair complete' : 'Some damage could not be repaired')
  return failures === 0
}
