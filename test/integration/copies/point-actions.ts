// The actions with restore points. Each deploys a release first, so that it knows what the point has.
import type { Rng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import { parseCommand } from './command.js'
import type { Contents } from './driver.js'
import { converge } from './operator.js'
import type { Stack } from './stack.js'
import { Violation } from './violation.js'

/** Deploys a release, writes, and rolls back with the data. Sometimes it undoes that. */
export async function rollBackWithData(stack: Stack, rng: Rng): Promise<boolean> {
  const before = await deployAndWrite(stack, rng)
  const after = contentsOf(stack)
  const line = `stack rollback --with-data --force ${stack.name}`
  if (!before || !(await restore(stack, rng, line, before))) return false
  return rng.random() < 0.5 || restore(stack, rng, line, after)
}

/** Deploys a release, writes, and restores the latest point of a volume, member or group. */
export async function restorePoint(stack: Stack, rng: Rng): Promise<boolean> {
  const before = await deployAndWrite(stack, rng)
  const volume = pick(rng, stack.volumes)
  const name = pick(rng, [volume, stack.ownerOf(volume)])
  return before !== null && restore(stack, rng, `volume restore --point latest ${name}`, before)
}

/** Returns the data from before the deploy; null if the stack has no restore points, or does not run. */
async function deployAndWrite(stack: Stack, rng: Rng): Promise<Contents | null> {
  const { release, status } = stack
  const hasLabel = Object.values(release.volumes).some((labels) => 'shoal.restore-points' in labels)
  if (!hasLabel || status.tasks.length === 0 || !status.tasks.every(Boolean)) return null
  const before = contentsOf(stack)
  if (!(await stack.deploy({ ...release, version: release.version + 1 }))) return null
  await converge(stack, rng)
  return (await stack.write()) ? before : null
}

/** Runs a command that returns the volumes that it names to `contents`. A rollback has to discard their last write. */
async function restore(stack: Stack, rng: Rng, line: string, contents: Contents): Promise<boolean> {
  const command = parseCommand(line)!
  const replaced = contentsOf(stack)
  const { ok, output } = await stack.run(command, () => false)
  if (!ok) return false
  const volumes = [...output.matchAll(/^Volume (\S+) returns to/gm)].flatMap(([, name]) => stack.volumesOf(name!))
  for (const volume of volumes) stack.model(volume).revert(contents[volume]!, stack.cluster.driver.clock.now())
  await converge(stack, rng)
  // The latest point may be a periodic one, with all writes.
  for (const volume of command.flags.point ? [] : volumes) {
    const last = Math.max(...replaced[volume]!)
    if (stack.model(volume).current.includes(last))
      throw new Violation('task-data', `${volume} still has the write ${last} after a rollback with data`)
  }
  return true
}

const contentsOf = (stack: Stack): Contents =>
  Object.fromEntries(stack.volumes.map((volume) => [volume, stack.model(volume).current]))
