// Snapshots of a lab's disks. Memory is not saved: containers start anew, as after a power failure.
import { existsSync, readdirSync } from 'node:fs'
import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { conflict, invalid, notFound } from '../common/errors.js'
import { copyTree } from '../runtime/copy-tree.js'
import { IMAGES_DIR } from './image-store.js'
import { run } from './kernel.js'
import type { Lab } from './lab.js'
import { type LabPlan, SIMULATED } from './plan.js'
import { servedPorts } from './port-check.js'
import { type LabRecord, readRecord, writeRecord } from './record.js'
import { simulatorPids, startSimulated } from './simulated.js'
import { settleAll } from './wait.js'

/** Exists while a restore replaces the lab's directories, during which they are of two states. */
const RESTORING = '.restoring'
/** The prefix of a snapshot while `save --force` replaces it. It counts until the new one has its name. */
const REPLACED = '.replaced-'

const snapshotsDir = (plan: LabPlan): string => join(plan.dir, 'snapshots')
const diskNames = (plan: LabPlan): string[] => [
  ...plan.hosts.map((h) => h.name),
  'registry',
  'shared',
  IMAGES_DIR,
  ...(plan.simulated ? [SIMULATED] : []),
]

export function listSnapshots(plan: LabPlan): string[] {
  const entries = existsSync(snapshotsDir(plan)) ? readdirSync(snapshotsDir(plan)) : []
  const names = entries.map((entry) => (entry.startsWith(REPLACED) ? entry.slice(REPLACED.length) : entry))
  return [...new Set(names)].filter((name) => !name.startsWith('.'))
}

const replacedDir = (plan: LabPlan, name: string): string => join(snapshotsDir(plan), REPLACED + name)

function snapshotDir(plan: LabPlan, name: string): string {
  if (!/^\w[\w.-]{0,63}$/.test(name))
    throw invalid(
      'badSnapshotName',
      `snapshot name ${JSON.stringify(name)}: use up to 64 letters, digits, "_", "." and "-"`,
    )
  const dir = join(snapshotsDir(plan), name)
  return !existsSync(dir) && existsSync(replacedDir(plan, name)) ? replacedDir(plan, name) : dir
}

/** The state of a lab when a snapshot was saved. @throws notFound */
export function readSnapshot(plan: LabPlan, name: string): LabRecord {
  const record = readRecord(snapshotDir(plan, name))
  if (record) return record
  const names = listSnapshots(plan)
  const remedy = names.length > 0 ? `its snapshots are ${names.join(', ')}` : 'make one with "lab save"'
  throw notFound('noSuchSnapshot', `no snapshot "${name}" of lab "${plan.name}"; ${remedy}`)
}

/** @throws conflict if a restore was killed while it replaced the lab's directories */
export function checkNotRestoring(plan: LabPlan): void {
  if (existsSync(join(plan.dir, RESTORING)))
    throw conflict('restoreInterrupted', `a restore of lab "${plan.name}" was interrupted: run "lab restore" again`)
}

const remove = (dir: string): Promise<string> => run('rm', '-rf', '--one-file-system', '--', dir)

async function copyDisks(lab: Lab, plan: LabPlan, { from, to }: { from: string; to: string }): Promise<void> {
  await remove(to)
  await mkdir(to, { recursive: true, mode: 0o700 })
  await settleAll(
    diskNames(plan)
      .filter((name) => existsSync(join(from, name)))
      .map(async (name) => {
        await mkdir(join(to, name))
        await copyTree(join(from, name), join(to, name), { clock: lab.clock, skipsFlush: true })
      }),
  )
}

/** Starts the hosts whose daemons ran in `state`, and freezes those that were frozen. */
async function resume(lab: Lab, state: LabRecord): Promise<void> {
  await lab.resume(lab.plan.hosts.filter((h) => h.name in state.pids))
  if (SIMULATED in state.pids) await startSimulated(lab.plan, lab.clock)
  for (const name of state.frozen) if (name in state.pids) await lab.freeze(lab.host(name))
}

/** Powers off the lab, copies its disks and faults, and starts what ran before. The caller holds `lab.exclusive`. */
export async function saveSnapshot(lab: Lab, name: string, { replace }: { readonly replace: boolean }): Promise<void> {
  const { plan, isRunning } = lab
  checkNotRestoring(plan)
  const dir = snapshotDir(plan, name)
  if (existsSync(dir) && !replace)
    throw conflict(
      'snapshotExists',
      `snapshot "${name}" exists already: choose another name, or replace it with --force`,
    )
  // The snapshot of a stopped lab starts all hosts.
  const started = plan.hosts.filter((h) => !isRunning || lab.isUp(h)).map((h) => h.name)
  if (plan.simulated && (!isRunning || simulatorPids(plan).length > 0)) started.push(SIMULATED)
  const pids = Object.fromEntries(started.map((name) => [name, { pid: 0, startTicks: 0 }]))
  const state = { ...lab.record, pids, servedPorts: isRunning ? await servedPorts(lab) : [] }
  const [partial, old] = [join(snapshotsDir(plan), '.partial'), replacedDir(plan, name)]
  await lab.stop()
  try {
    await copyDisks(lab, plan, { from: plan.dir, to: partial })
    await writeRecord(partial, state)
    await run('sync', '-f', partial)
    if (dir !== old && existsSync(dir)) {
      await remove(old)
      await rename(dir, old)
    }
    await rename(partial, join(snapshotsDir(plan), name))
    await remove(old)
  } finally {
    await remove(partial)
    if (isRunning) await resume(lab, state)
  }
}

/** Replaces the lab's hosts, disks and faults by a snapshot's, and starts it. The caller holds `lab.exclusive`. */
export async function restoreSnapshot(lab: Lab, name: string): Promise<void> {
  const { dir } = lab.plan
  const state = readSnapshot(lab.plan, name)
  const [copy, old] = [join(snapshotsDir(lab.plan), '.partial'), join(snapshotsDir(lab.plan), '.old')]
  try {
    // The copy comes first: if the disk runs full, the lab is unchanged.
    await copyDisks(lab, state.plan, { from: snapshotDir(lab.plan, name), to: copy })
    await lab.stop()
    await remove(old)
    await mkdir(old)
    await mkdir(join(dir, RESTORING), { recursive: true })
    for (const disk of new Set([...diskNames(lab.plan), ...diskNames(state.plan)]))
      if (existsSync(join(dir, disk))) await rename(join(dir, disk), join(old, disk))
    for (const disk of await readdir(copy)) await rename(join(copy, disk), join(dir, disk))
    await lab.update(() => ({ plan: state.plan, engine: state.engine, faults: state.faults }))
    await rm(join(dir, RESTORING), { recursive: true })
    await resume(lab, state)
  } finally {
    await settleAll([remove(copy), remove(old)])
  }
}

export async function deleteSnapshot(plan: LabPlan, name: string): Promise<void> {
  readSnapshot(plan, name)
  const old = join(snapshotsDir(plan), '.old')
  await remove(old)
  if (snapshotDir(plan, name) !== replacedDir(plan, name)) await remove(replacedDir(plan, name))
  await rename(snapshotDir(plan, name), old)
  await remove(old)
}
