// A bug for each check, with the steps that bring it out. It is planted in a copy of the built daemon.
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Step } from './generator.js'
import type { Check } from './observations.js'

export interface Plant {
  readonly bug: string
  /** Below build/src. */
  readonly file: string
  readonly replace: readonly [string, string]
  readonly steps: readonly Step[]
}

const step = (name: Step['name'], durationS = 0, seed = 1): Step => ({ name, atS: 0, durationS, victim: 'db', seed })

const NO_HOMES = {
  bug: 'volumes get no home',
  file: 'manager/volume-model/policy.js',
  replace: ['wantsHome(service, use) {', 'wantsHome(service, use) { if (process.uptime() >= 0) return false;'],
} as const
const NO_DAMAGE_CHECK = {
  bug: 'a backup neither checks the repository nor reads its own data',
  file: 'worker/backups/restic.js',
  replace: [
    "spawn('restic', call.args,",
    "spawn(['check', 'dump'].includes(call.args[0]) ? 'true' : 'restic', call.args,",
  ],
} as const
const REMOVE_USER = 'await access().remove(request.params.name);'

export const PLANTS: Readonly<Record<Check, Plant>> = {
  data: { ...NO_HOMES, steps: [step('power-off', 40)] },
  'single-writer': { ...NO_HOMES, steps: [step('isolation', 40)] },
  'command-effect': {
    bug: 'user rm removes nothing',
    file: 'api/routes/users.js',
    replace: [REMOVE_USER, ''],
    steps: [step('change users')],
  },
  'command-end': {
    bug: 'user rm gets no response',
    file: 'api/routes/users.js',
    replace: [REMOVE_USER, 'await new Promise(() => {});'],
    steps: [step('change users')],
  },
  'outage-alert': {
    bug: 'problems are announced after 30 minutes instead of 30 seconds',
    file: 'manager/alerts/options.js',
    replace: ['FIRING_DELAY_MS = 30_000', 'FIRING_DELAY_MS = 1_800_000'],
    steps: [step('power-off', 65)],
  },
  'alert-resolved': {
    bug: 'the end of a problem is not announced',
    file: 'manager/alerts/transitions.js',
    replace: ['ended: ends.filter((t) => t.remainingMs <= 0)', 'ended: []'],
    steps: [step('power-off', 60)],
  },
  'backup-restores': {
    bug: 'backups leave out some files',
    file: 'worker/backups/repository.js',
    replace: ["'--cleanup-cache',", "'--cleanup-cache', '--exclude', 'uploads',"],
    steps: [],
  },
  'backup-saved': { ...NO_DAMAGE_CHECK, steps: [step('lost data file')] },
  'backup-retention': { ...NO_DAMAGE_CHECK, steps: [step('lost data file')] },
  'full-disk': {
    bug: 'the removal of a volume needs space',
    file: 'runtime/volume/volumes.js',
    replace: [
      'async #deleteRecord(name) {',
      "async #deleteRecord(name) { await writeFile(join(this.#directory(name), 'x'), Buffer.alloc(2 ** 25));",
    ],
    steps: [step('full managers')],
  },
  'newest-backup': {
    bug: 'the retention removes all backups as soon as there are two',
    file: 'worker/backups/retention.js',
    replace: ['!kept.has(s) &&', 'newestFirst.length > 1 &&'],
    steps: [step('restore'), step('backup')],
  },
  convergence: {
    bug: 'a disk that was full once counts as full for ever',
    file: 'worker/disk/disk-status.js',
    replace: ['const isFull = fs.isReadOnly ||', 'const isFull = previous?.isFull || fs.isReadOnly ||'],
    steps: [step('full disk', 10)],
  },
  leaks: {
    bug: "the file system with a task's secrets is not unmounted",
    file: 'worker/dependencies/task-files.js',
    replace: ['async remove(taskId) {', 'async remove(taskId) { return;'],
    steps: [],
  },
}

/** The text of the plant's file with the bug. @throws if the code has changed, so that the plant does not fit */
export function patched({ file, replace: [original, faulty] }: Plant): string {
  const parts = readFileSync(join('build/src', file), 'utf8').split(original)
  if (parts.length !== 2) throw new Error(`${file} has "${original}" ${parts.length - 1} times, and not once`)
  return parts.join(faulty)
}

/** Copies the daemon to an empty directory, and plants the bug there. Returns the path of that daemon. */
export function plantedDaemon(plant: Plant, dir: string): string {
  mkdirSync(join(dir, 'build'))
  for (const path of ['bin', 'package.json', 'build/src'])
    cpSync(path, join(dir, path), { recursive: true, filter: (source) => !/\.(map|ts|tsbuildinfo)$/.test(source) })
  for (const path of ['node_modules', 'packaging', 'build/native', 'build/proto'])
    symlinkSync(resolve(path), join(dir, path))
  writeFileSync(join(dir, 'build/src', plant.file), patched(plant))
  return join(dir, 'bin/shoald')
}
