// The publisher of a project's shared image, and the updates that the leader deploys by its schedule (docs/reference/updates.md).
import { runningDeployment } from '../../../../src/manager/deploys/stacks/steps.js'
import type { Simulation } from '../simulation.js'
import type { Checkout } from './checkout.js'
import { settle } from './checks/settle.js'
import { ImageReleases } from './containers.js'
import { JobRuns } from './migrations.js'
import { imagesOf, isNewer, isSchedule, kindOf } from './model/images.js'
import type { Release } from './model/release.js'
import { isUndone, noteAttempt } from './model/schema.js'
import type { StackModel } from './model/stack.js'
import { isMigration } from './project.js'
import type { PublishStep } from './steps.js'
import { type Command, lastLines, type Terminal } from './terminal.js'
import type { Transcript } from './transcript.js'
import { Violation } from './violation.js'

/** The schedule of the generated projects. Command lines are split at spaces. */
export const EVERY_MINUTE = '*\t*\t*\t*\t*'
/** The time within which a scheduled run of that schedule has begun, in ms. */
export const TURN_MS = 100_000

const isPulled = ({ definition }: Release): boolean => definition.image === 'pulled'

export class ScheduledUpdates {
  constructor(
    private readonly sim: Simulation,
    private readonly terminal: Terminal,
    private readonly transcript: Transcript,
  ) {}

  /**
   * Waits for the next turn if an update may be due, and applies its result to the model. Returns whether one has begun.
   * The publisher withdraws an image that the leader may try again, so that no update begins during a later step.
   * @param isNew whether the tag has just moved. Then a turn also shows that a schedule that was turned off stays off.
   * @throws Violation
   */
  async follow(stack: StackModel, checkout: Checkout, { isNew = false } = {}): Promise<boolean> {
    const { published } = stack
    const [oldest] = imagesOf(stack.current.filter(isPulled)).sort((a, b) => (isNewer(a, b) ? 1 : -1))
    const isDue = oldest !== undefined && isNewer(published, oldest) && !stack.rejected.has(published)
    const mayUpdate = isDue && stack.hasSchedule !== 'no'
    if (!mayUpdate && !(isNew && stack.releases.some(({ settings }) => isSchedule(settings.updates)))) return false
    const command = await this.#nextUpdate(stack, checkout)
    if (command && !mayUpdate) {
      const cause = stack.hasSchedule === 'no' ? 'its schedule is off' : 'it has no newer image for its platform'
      throw new Violation('update', `an update of ${stack.name} has begun, although ${cause}`, stack.name)
    }
    if (command) this.#apply(stack, command, isNew)
    if (mayUpdate && command?.status !== 0 && !stack.rejected.has(published))
      this.publish(stack, { publish: oldest, stack: stack.name })
    return command !== null
  }

  publish(stack: StackModel, step: PublishStep): void {
    this.sim.state(ImageReleases).publish(stack.name, step.publish, step.platform)
    this.transcript.add(step)
    stack.published = step.publish
  }

  /** Returns `stack wait` for the deployment that begins within a turn; null if none does. */
  async #nextUpdate(stack: StackModel, checkout: Checkout): Promise<Command | null> {
    const { sim } = this
    // No update begins beside a deployment that waits for its migration.
    if (sim.state(JobRuns).hangsIn(stack.name)) return null
    for (const endMs = sim.time.now + TURN_MS; !runningDeployment(sim.view(), stack.name); await sim.clock.sleep(500))
      if (sim.time.now > endMs) return null
    const step = { shoal: `stack wait ${stack.name}`, in: checkout.name }
    const entry = this.transcript.add({ stack: stack.name, step })
    const command = await this.terminal.run(step.shoal, checkout)
    Object.assign(entry, { command })
    await settle(sim, stack.name, 0)
    return command
  }

  #apply(stack: StackModel, command: Command, isNew: boolean): void {
    const { published, schemaPromise } = stack
    const { status, output, hangsIn } = command
    const migrates = stack.current.some(({ definition }) => isMigration(definition))
    const isGood = !migrates || kindOf(published) === 'good'
    const hasFailed = /has failed on a copy|The data is as before|The data was not restored/.test(output)
    const lacksFiles = output.includes('does not have that version')
    if ((hasFailed || lacksFiles) && isGood && stack.isCertain && !stack.mayBeBroken && !stack.hasMovedVolume) {
      const message = `the update of ${stack.name} to the good release ${published} has failed: ${lastLines(output)}`
      throw new Violation('update', message, stack.name)
    }
    // The leader may never deploy an image again that it has seen fail. It tries others again at the next turn.
    if (hasFailed && isNew && !isGood) stack.rejected.add(published)
    noteAttempt(stack, command)
    if (isUndone(command) || hangsIn === 'rehearsal') return
    const update = (release: Release | null): Release | null => {
      if (!release || !isPulled(release)) return release
      const updated = { ...release, images: status === 0 ? [published] : [...release.images, published] }
      stack.releases.push(updated)
      return updated
    }
    stack.services = new Map([...stack.services].map(([service, all]) => [service, all.map(update)]))
    stack.promisedSpecs = new Map()
    stack.schemaPromise = status === 0 && schemaPromise !== 'nothing' ? 'migrated' : 'nothing'
    if (status === 0) stack.updatedTo = published
  }
}
