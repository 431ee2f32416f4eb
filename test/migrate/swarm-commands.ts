// The commands of `migrate swarm`, for simulated hosts.
import type { MigrationModules, MigrationOptions } from '../../src/migrate/swarm/contract.js'
import { type Item, planSwarm, prepareSwarm, revertSwarm, switchSwarm } from '../../src/migrate/swarm/index.js'
import { FakeWorld } from './swarm-fakes.js'

export type Command = (modules: MigrationModules) => Promise<unknown>

export const OPTIONS: MigrationOptions = { skip: [], homes: {}, ports: {}, hasPackage: true, waitTimeoutMs: 60_000 }
export const prepare =
  (options: Partial<MigrationOptions> = {}): Command =>
  (modules) =>
    prepareSwarm(modules, { ...OPTIONS, ...options })
export const switchOver =
  (options: Partial<MigrationOptions> = {}): Command =>
  (modules) =>
    switchSwarm(modules, { ...OPTIONS, ...options })
export const revert =
  (volumes: 'copy' | 'old' | null): Command =>
  (modules) =>
    revertSwarm(modules, { volumes, waitTimeoutMs: 60_000 })

export async function after(commands: readonly Command[], world = new FakeWorld()): Promise<FakeWorld> {
  for (const command of commands) await world.run(command)
  return world
}

export async function plan(world: FakeWorld, options: Partial<MigrationOptions> = {}): Promise<readonly Item[]> {
  let items: readonly Item[] = []
  await world.run(async (modules) => {
    items = (await planSwarm(modules, { ...OPTIONS, ...options })).items
  })
  return items
}

export const hostsOf = (world: FakeWorld, engine: 'docker' | 'shoal', name: string): string =>
  world[engine]
    .running(name)
    .map((task) => world[engine].hostOf(task).name)
    .sort()
    .join()
