// What a run prints and keeps at its end.

import { copyFileSync, existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Lab } from '../support.js'
import { outages } from './alert-checks.js'
import { timeOfDay, type Violation } from './observations.js'
import { observe } from './recovery.js'
import type { RunModules } from './step-context.js'
import { damagedIds, removals } from './target-checks.js'

const VIOLATIONS_SHOWN = 15

/** What the run has done, which shows whether its checks had anything to check. */
export function totals({ observations, site }: RunModules): string[] {
  const { writes, reads, commands, faults, backups, restores, repositories } = observations
  const alerts = new Set(site.received().notifications.map(({ id }) => id))
  const kinds = [...new Set(faults.map(({ name }) => name))].sort()
  return [
    `${writes.filter((w) => w.isAcknowledged).length} of ${writes.length} writes acknowledged, ${reads.length} reads, ${outages(writes).length} outages of an endpoint, ${alerts.size} alerts`,
    `${commands.length} commands, ${new Set(backups.map(({ id }) => id)).size} backups checked, ${restores.filter((r) => r.hasSucceeded).length} of ${restores.length} restores complete`,
    `${removals(repositories).filter(({ backup }) => !backup.error).length} intact backups expired, ${damagedIds(repositories).size} backups damaged`,
    `faults: ${kinds.map((kind) => `${kind} ${faults.filter(({ name }) => name === kind).length}`).join(', ') || 'none'}`,
  ]
}

/** The events before the first violation, and the violations. */
export function failure({ timeline }: RunModules, violations: readonly Violation[]): string[] {
  const sorted = violations.toSorted((a, b) => a.atMs - b.atMs)
  return [
    ...timeline.summary(sorted[0]!.atMs),
    ...sorted.slice(0, VIOLATIONS_SHOWN).map((v) => `${timeOfDay(v.atMs)} VIOLATION of ${v.check}: ${v.message}`),
  ]
}

export async function saveObservations(modules: RunModules, dir: string): Promise<void> {
  const { observations, declared, site } = modules
  const state = await observe(modules).catch((e: Error) => e.message)
  writeFileSync(join(dir, 'state.json'), JSON.stringify({ declared, state }, null, 1))
  writeFileSync(join(dir, 'observations.json'), JSON.stringify({ ...observations, ...site.received() }))
}

export function saveLogs(lab: Lab, dir: string): void {
  for (const { name, log } of lab.plan.hosts) if (existsSync(log)) copyFileSync(log, join(dir, `${name}.log`))
}
