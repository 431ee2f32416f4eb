// Bugs that the operations soak has found, to show that the simulation finds them too. This module is also the loader
// hook that puts them into the built code. Each is active while its name is in `globalThis.plantedBugs`.
import type { LoadHook } from 'node:module'

export interface Plant {
  readonly bug: string
  /** The check that usually finds it, and the steps that lead to it. */
  readonly check: string
  readonly steps: readonly string[]
  /** Below build/src. */
  readonly file: string
  /** Code, and its replacement. In that, BUG says whether the bug is active, and $& is the code. */
  readonly replace: readonly [string, string]
}

export const PLANTS: Readonly<Record<string, Plant>> = {
  schedule: {
    bug: 'schedules stop after a clock was ahead',
    check: 'schedules',
    steps: ['backup', 'clock jump'],
    file: 'manager/objects/schedule.js',
    replace: ['storedMs <= limitMs ||', 'BUG || $&'],
  },
  demotion: {
    bug: 'a demoted manager does not resolve its alerts',
    check: 'alert-resolved',
    steps: ['swap roles', 'partition'],
    file: 'manager/manager.js',
    replace: ['monitoring.resolveOwnAlerts()', 'BUG || $&'],
  },
  restore: {
    bug: 'a restore on another node goes on when the home is cut off',
    check: 'single-writer',
    steps: ['restore', 'isolation'],
    file: 'manager/volumes/move-plan.js',
    replace: ['move.needsHome &&', '!BUG && $&'],
  },
  addresses: {
    bug: 'a new leader reuses the addresses that were just released',
    check: 'addresses',
    steps: ['deploy', 'daemon crash'],
    file: 'manager/allocator/allocation-state.js',
    replace: ['pool.seek(address, 1)', 'BUG || $&'],
  },
  subnets: {
    bug: 'networks that are created together get the same subnet',
    check: 'subnets',
    steps: ['create two networks', 'election'],
    file: 'manager/allocator/allocator.js',
    replace: ['!overlapsNewerNetwork(result.value, view, tx)', '(BUG || $&)'],
  },
  reboots: {
    bug: "a host's reboots count as a crash loop",
    check: 'alert-cause',
    steps: ['scale', 'power-off'],
    file: 'manager/objects/task-health.js',
    replace: ['? task.earlierFailures :', '? task.earlierFailures + Number(BUG) :'],
  },
  secret: {
    bug: 'an update of a secret skips the services that were rolled back',
    check: 'command-effect',
    steps: ['update secret', 'roll back service', 'election'],
    file: 'manager/control/secret-config-versions.js',
    replace: [
      'otherIds.has(r.id)',
      '(BUG ? r.id === others.toSorted((a, b) => a.meta.version.index - b.meta.version.index).at(-1)?.id : $&)',
    ],
  },
  clock: {
    bug: "updates and restarts follow the leader's wall clock",
    check: 'convergence',
    steps: ['deploy', 'clock jump'],
    file: 'manager/store/cluster-clock.js',
    replace: ['this.#originMs === null ?', 'BUG || $&'],
  },
}

/** @throws if the code has changed, so that the plant does not fit */
export function planted(name: string, source: string): string {
  const {
    file,
    replace: [code, faulty],
  } = PLANTS[name]!
  if (!source.includes(code)) throw new Error(`${file} does not have "${code}"`)
  return source.replaceAll(code, faulty.replace('BUG', `globalThis.plantedBugs.includes('${name}')`))
}

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context)
  const name = Object.keys(PLANTS).find((key) => url.endsWith(`/src/${PLANTS[key]!.file}`))
  return name ? { ...loaded, source: planted(name, String(loaded.source)) } : loaded
}
