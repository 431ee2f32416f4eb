import type { Simulation } from '../simulation.js'
import { Application, type Row, withRow } from './application.js'
import { Checkout } from './checkout.js'
import { checkListing, checkRepeatedDeploy, checkResult, isByLostVersion, snapshot } from './checks/commands.js'
import { checkCompose, checkToolData, watchCompose } from './checks/compose.js'
import { checkCopy, isAboutCopy } from './checks/copies.js'
import { checkIsolation, checkQuota, DOWNLOADS, measureUsage, type Usage } from './checks/deployers.js'
import { checkHistoryCommand, withEntryId } from './checks/history.js'
import { changedHostnames, separatedServices } from './checks/one-host.js'
import { checkUntouched, startedServices } from './checks/parts.js'
import { checkPlan, watchStarts } from './checks/plans.js'
import { checkImages, checkOneOffsStopped, checkOneRelease, checkRollbackTarget, watchJobs } from './checks/releases.js'
import {
  changesState,
  checkRemedyRuns,
  findRemedies,
  isSameProblem,
  type Problem,
  type Remedy,
  requiredCommand,
  typedLine,
} from './checks/remedies.js'
import { observeData, stoppedServices, wrongTasks } from './checks/services.js'
import { eventually, RECOVERY_MS, settle } from './checks/settle.js'
import { checkSpecs, inspectServices, protectionDifference, specText } from './checks/specifications.js'
import { oneOffContainers, publishImages } from './containers.js'
import { JobRuns } from './migrations.js'
import { keepsRow } from './model/imports.js'
import { afterFailover, Model } from './model/model.js'
import type { HistoryLine, StackModel } from './model/stack.js'
import { RehearsedStore } from './rehearsed-store.js'
import { ScheduledUpdates } from './scheduled-updates.js'
import type { CommandStep, PublishStep, RemedyStep, Step } from './steps.js'
import { type Command, CommandTimeout, lastLines, PATIENCE_MS, Terminal } from './terminal.js'
import { type CommandLine, type Line, Transcript } from './transcript.js'
import { Violation } from './violation.js'

/** The commands after which no service and no data can have changed. */
const READ_ONLY =
  /^(protect|status|user|access|gateway|node update --label|backup (target|ls)|stack (allow|quota|history)|volume (files|cp|points|ls|inspect)|service (ps|explain)|compose (ps|logs|ls))|--dry-run|--help/
/** The commands after which a write from the same time may be gone. */
const DISCARDING = /--replace|--with-data|--volumes|^volume (restore|adopt|failover|rm|abandon)/
/** The commands that end before the tasks have changed. */
const DETACHED = /--detach|^volume adopt/
/** The commands that wait for pending or failing tasks until they are killed, as those of Docker do. */
const WAITS_FOR_TASKS = /^service (scale|update|rollback|(re)?start)/
/** How long a change may take after a command that has not waited for it, in ms. */
const CONVERGENCE_MS = 60_000
/** How long a task that replaces another may wait for a chain of dependencies (docs/reference/projects.md), in ms. */
const DEPENDENCY_WAIT_MS = 10 * 60_000
/** How long a node may take to report the disk space of a copy, in ms. */
const MEASUREMENT_MS = 25_000

/** A person with laptops, who runs steps and checks after each what the manual and the output have promised. */
export class Operator {
  readonly model = new Model()
  readonly checkouts = new Map<string, Checkout>()
  readonly transcript = new Transcript()
  /** The remedies of the last command, and of the status after it. */
  remedies: readonly Remedy[] = []
  readonly #terminal: Terminal
  readonly #application: Application
  readonly #store: RehearsedStore
  readonly #updates: ScheduledUpdates
  #problems: readonly Problem[] = []
  /** The last command that may have changed each stack. */
  readonly #lastChange = new Map<string, Command>()
  /** The checkout in which that command has run, by stack. A fault does not clear it. */
  readonly #lastCheckout = new Map<string, Checkout>()

  constructor(readonly sim: Simulation) {
    this.#terminal = new Terminal(sim)
    this.#application = new Application(sim)
    publishImages(sim)
    this.#store = new RehearsedStore(sim, this.#terminal, this.transcript)
    this.#updates = new ScheduledUpdates(sim, this.#terminal, this.transcript)
  }

  /** Returns the step's command, or else whether the step had something to act on. @throws Violation */
  async perform(step: Step): Promise<Command | boolean> {
    if ('shoal' in step) return this.#command(step)
    if ('remedy' in step) return this.#remedy(step)
    if ('publish' in step) return this.#publish(step)
    if ('rehearse' in step) {
      const command = await this.#store.rehearse(step)
      if (command !== false && command.isDisturbed) await this.#checkAfterFault(command.beganMs)
      return command
    }
    if ('write' in step) {
      const stack = this.model.stack(step.stack)
      const row = this.#application.write(stack, step)
      if (!row) return false
      this.transcript.add({ stack: stack.name, row })
      stack.data = withRow(stack.data, row, { isCertain: true })
      stack.replaced = null
      stack.record(row.atMs)
      await this.#checkTasks(stack, 0)
    } else if ('fault' in step) {
      const beganMs = this.sim.clock.now()
      this.transcript.add(step)
      this.#terminal.beginFault(step.fault)
      await this.#checkAfterFault(beganMs)
    } else if ('wait' in step) {
      this.transcript.add(step)
      await this.sim.clock.sleep(step.wait * 1000)
    } else if ('exit' in step) {
      const containers = oneOffContainers(this.sim, step.exit)
      if (containers.length > 0) this.transcript.add(step)
      for (const container of containers) container.end(0)
      await this.sim.clock.sleep(1000)
      return containers.length > 0
    } else return this.#edit(step)
    return true
  }

  #edit(step: Extract<Step, { compose: string } | { edit: string } | { clone: string }>): boolean {
    const open = (name: string): Checkout => {
      if (!this.checkouts.has(name)) this.checkouts.set(name, new Checkout(name, this.sim.laptop(name.split('/')[0]!)))
      return this.checkouts.get(name)!
    }
    const source = 'compose' in step ? open(step.compose) : this.checkouts.get('edit' in step ? step.in : step.clone)
    if (!source) return false
    if ('clone' in step) {
      open(step.to).copyFrom(source, step.without ?? [])
      this.transcript.add(step)
      return true
    }
    const before = new Map(source.files())
    if ('compose' in step) {
      const { compose: _, ...project } = step
      source.setProject(project)
      this.model.stack(project.name)
    } else if (step.text === undefined && !step.megabytes) source.remove(step.edit)
    else
      source.write(
        step.edit,
        step.text === '' ? '' : `${step.text ?? 'large'}\n${'x'.repeat((step.megabytes ?? 0) * 1e6)}`,
      )
    const lines: Line[] = source
      .files()
      .flatMap(([path, text]) => (before.get(path) === text ? [] : { checkout: source.name, path, text }))
    if ('edit' in step && !source.has(step.edit)) lines.push({ checkout: source.name, path: step.edit, text: null })
    for (const line of lines) this.transcript.add(line)
    return true
  }

  async #publish(step: PublishStep): Promise<boolean> {
    const stack = this.model.stack(step.stack)
    this.#updates.publish(stack, step)
    const checkout = this.#lastCheckout.get(stack.name)
    if (!checkout || !(await this.#updates.follow(stack, checkout, { isNew: true }))) return true
    this.#lastChange.delete(stack.name)
    await this.#checkTasks(stack, CONVERGENCE_MS)
    await this.#checkRevision(stack, checkout)
    return true
  }

  async #command(step: CommandStep): Promise<Command | boolean> {
    const checkout = this.checkouts.get(step.in)
    const line = checkout && this.sim.host(step.on ?? 'm1') && (await withEntryId(this.#terminal, step.shoal, checkout))
    if (!checkout || !line) return false
    const stack = this.model.stack(checkout.project.name)
    if (isAboutCopy(line)) return this.#copyCommand(stack, checkout, step)
    if (step.background) return this.#startOneOff(stack, checkout, step)
    const isChange = !READ_ONLY.test(line)
    const usage = step.as && stack.hasQuota && isChange ? await this.#settledUsage(checkout) : null
    // A restore point's time is printed in seconds.
    if (isChange) await this.sim.clock.sleep(2000)
    const [before, previous, hadBadRelease] = [
      snapshot(this.sim, stack),
      this.#lastChange.get(stack.name),
      stack.mayBeBroken,
    ]
    const releases = stack.releases.length
    const deployed = stack.isCertain ? stack.current : null
    const beforeCompose = watchCompose(this.sim, stack, line)
    const { attemptedOn } = stack
    const checkJobs = watchJobs(this.sim, stack)
    const checkStarts = watchStarts(this.sim, stack)
    const command = await this.#run(stack, checkout, { ...step, shoal: line }, step.shoal).catch((error: unknown) => {
      checkStarts(null)
      throw error
    })
    checkStarts(command)
    checkPlan(stack, deployed, command)
    if (beforeCompose) checkCompose(this.sim, stack, command, beforeCompose)
    checkIsolation(this.model, command)
    checkOneOffsStopped(this.sim, stack, command)
    checkRollbackTarget(stack, command, attemptedOn)
    checkout.remove(DOWNLOADS)
    checkListing(stack, command)
    await checkHistoryCommand(this.#terminal, command)
    const isBad = hadBadRelease || stack.mayBeBroken || this.model.mayHaveDeployedBadRelease(stack, releases, checkout)
    checkResult(this.sim, stack, command, isBad)
    this.remedies = findRemedies(command.output, command)
    if (!isChange && !command.isDisturbed) return command

    const required = requiredCommand(command)
    if (required) {
      await this.#terminal.awaitConcurrent()
      await this.sim.clock.sleep(CONVERGENCE_MS)
      await this.#command({ shoal: required, in: step.in })
      return command
    }
    this.#lastChange.set(stack.name, command)
    this.#lastCheckout.set(stack.name, checkout)
    await this.#settleAfter(stack, command, step)
    checkJobs(command)
    const isUpdated = await this.#updates.follow(stack, checkout)
    await this.#checkAfterCommand(stack, command)
    if (isUpdated) {
      this.#lastChange.delete(stack.name)
      return command
    }
    if (!hadBadRelease) checkUntouched(stack, command, before, snapshot(this.sim, stack))
    const isPlain = (other: Command | undefined): boolean =>
      other?.line === 'deploy' && other.status === 0 && !other.isDisturbed
    if (isPlain(previous) && isPlain(command) && !/^Data .*(copy|changed)/m.test(command.stdout))
      checkRepeatedDeploy(command, before, snapshot(this.sim, stack))
    if (usage && !command.isDisturbed)
      checkQuota(command, usage, await measureUsage(this.#terminal, this.model, checkout))
    return command
  }

  /**
   * Measures the usage once it has settled. A retired copy counts with its whole size until its node has measured it.
   */
  async #settledUsage(checkout: Checkout): Promise<Usage> {
    const usage = await measureUsage(this.#terminal, this.model, checkout)
    if (usage.retiredCopies === 0 || usage.bytes[0] <= usage.bytes[1]) return usage
    await this.sim.clock.sleep(MEASUREMENT_MS)
    return measureUsage(this.#terminal, this.model, checkout)
  }

  /** Runs a command, with the application's writes during it, and applies both to the model. */
  async #run(
    stack: StackModel,
    checkout: Checkout,
    step: CommandStep,
    typed: string,
    rows: Row[] = [],
  ): Promise<Command> {
    const next = Object.entries(checkout.project.services).map(([service, definition]) => ({ service, definition }))
    const load = step.writes
      ? this.sim.clock.every(1000, () => rows.length < 40 && rows.push(...this.#application.writeAll(stack, next)))
      : null
    const entry: CommandLine = this.transcript.add({ stack: stack.name, step: { ...step, shoal: typed } })
    const ended = await this.#terminal
      .run(step.shoal, checkout, { ...step, publish: (publish) => this.#publish({ publish, stack: stack.name }) })
      .catch((error: unknown) => {
        if (!(error instanceof CommandTimeout)) throw error
        entry.command = error.command
        const isBlocked = stack.mayBeBroken || requiredCommand(error.command) !== null
        if (isBlocked && WAITS_FOR_TASKS.test(step.shoal)) return { ...error.command, isDisturbed: true }
        throw error
      })
      .finally(() => load?.cancel())
    const command = { ...ended, rows: rows.length }
    entry.command = command
    const before = new Map([...this.model.stacks.values()].map((other) => [other, other.data]))
    // A row may have come before the command has compared the files.
    for (const row of rows) stack.data = withRow(stack.data, row, { isCertain: false })
    const during = stack.data
    if (!isAboutCopy(command.line)) this.model.apply(command)
    for (const row of rows)
      stack.data = withRow(stack.data, row, {
        isCertain: isAboutCopy(step.shoal) || (!DISCARDING.test(step.shoal) && keepsRow(stack, command, row.path)),
      })
    if (rows.length > 0) stack.replaced = null
    for (const [other, data] of before) other.record(command.beganMs, other.data.or(other === stack ? during : data))
    return command
  }

  /** Runs a command for the project's sealed copy, which must leave the project as it is. */
  async #copyCommand(stack: StackModel, checkout: Checkout, step: CommandStep): Promise<Command> {
    const specs = async (): Promise<string> =>
      [...(await inspectServices(this.#terminal, stack, checkout)).values()].map((spec) => specText(spec)).join()
    const [before, specsBefore] = [stack.data, await specs()]
    const rows: Row[] = []
    const command = await this.#run(stack, checkout, step, step.shoal, rows)
    await this.#checkAfterFault(command.beganMs)
    if (!step.meanwhile?.shoal && stack.isCertain && (await specs()) !== specsBefore)
      throw new Violation('copy', `shoal ${command.line} has changed a service of ${stack.name}`, stack.name)
    await checkCopy(this.sim, stack, { command, before, rows }, async () => {
      await this.#readStatus(checkout)
      return this.#problems.map(({ Subject }) => Subject.Name).join(' ')
    })
    this.remedies = []
    return command
  }

  async #startOneOff(stack: StackModel, checkout: Checkout, step: CommandStep): Promise<boolean> {
    const count = (): number => oneOffContainers(this.sim, stack.name).length
    const before = count()
    let hasEnded = false
    this.transcript.add({ stack: stack.name, step })
    const running = this.#terminal.start(step.shoal, checkout, step)
    void running.ended.then(() => {
      hasEnded = true
    })
    const isWaiting = (): boolean => !hasEnded && count() <= before
    // The command waits for the conditions of its dependencies.
    const isBlocked = (): boolean =>
      /^compose run (?!.*--no-deps)/.test(step.shoal) && this.sim.state(JobRuns).hangsIn(stack.name) === 'production'
    const late = new Violation('command-end', `shoal ${step.shoal} neither starts its container nor fails`, stack.name)
    await eventually(this.sim, RECOVERY_MS, () => (isWaiting() && !isBlocked() ? late : undefined))
    if (isWaiting()) await this.sim.clock.sleep(PATIENCE_MS)
    if (isWaiting()) running.kill()
    this.#application.noteOneOffs(stack)
    // The command's dependencies may have migrated the data of a project that is not deployed.
    if (stack.current.length === 0) stack.schemaPromise = 'nothing'
    checkToolData(this.sim, stack, checkout)
    return count() > before
  }

  async #settleAfter(stack: StackModel, command: Command, step: CommandStep): Promise<void> {
    if (command.isDisturbed && step.meanwhile?.fault)
      await this.#checkAfterFault(command.beganMs, () => this.#updates.follow(stack, command.checkout))
    await this.#terminal.awaitConcurrent()
    const hasEnded = command.status === 0 && !command.isDisturbed && !DETACHED.test(command.line)
    await settle(this.sim, stack.name, hasEnded ? 0 : 5000)
  }

  async #checkAfterCommand(stack: StackModel, command: Command): Promise<void> {
    // No command may harm another stack.
    for (const other of this.model.stacks.values()) await this.#checkTasks(other, CONVERGENCE_MS)
    await this.#checkRevision(stack, command.checkout)
    await this.#readStatus(command.checkout)
    this.remedies = [
      ...this.remedies,
      ...this.#problems.flatMap((problem) => findRemedies(problem.Remedy, command, problem)),
    ]
  }

  async #checkAfterFault(beganMs: number, whenSettled?: () => Promise<unknown>): Promise<void> {
    await this.#terminal.awaitConcurrent()
    await settle(this.sim, '', 10_000)
    await whenSettled?.()
    const [checkout] = this.checkouts.values()
    if (checkout) await this.#readStatus(checkout)
    for (const stack of this.model.stacks.values()) {
      if (this.#problems.some((p) => p.Kind === 'volume_failed_over' && this.model.ownerOf(p.Subject.Name) === stack))
        afterFailover(stack, beganMs)
      this.#lastChange.delete(stack.name)
      stack.replaced = null
    }
    for (const stack of this.model.stacks.values()) await this.#checkTasks(stack, RECOVERY_MS)
  }

  async #checkTasks(stack: StackModel, limitMs: number): Promise<void> {
    const { sim } = this
    const isMigrating = (): boolean => sim.state(JobRuns).hangsIn(stack.name) === 'production'
    stack.isStoppedForCopy &&= isMigrating()
    await eventually(
      sim,
      limitMs + (isMigrating() ? DEPENDENCY_WAIT_MS : 0),
      () =>
        [wrongTasks, stoppedServices, startedServices, changedHostnames, separatedServices].flatMap((check) => [
          ...check(sim, stack),
        ])[0],
    )
    // A deploy that waits for its migration may still be rolled back.
    if (!isMigrating()) observeData(sim, stack)
    stack.record(sim.clock.now())
  }

  /** Checks the specifications and the protection, and notes what a rollback to the present revision has to bring back. */
  async #checkRevision(stack: StackModel, checkout: Checkout): Promise<void> {
    const specs = await inspectServices(this.#terminal, stack, checkout)
    checkSpecs(stack, specs)
    checkImages(this.sim, stack, specs)
    checkOneRelease(this.sim, stack, specs)
    stack.promisedSpecs = new Map()
    await eventually(this.sim, CONVERGENCE_MS, async () => {
      const difference = await protectionDifference(this.#terminal, stack, checkout)
      return difference ? new Violation('protection', `${stack.group} ${difference}`, stack.name) : undefined
    })
    const last = stack.history.at(-1)?.Revision
    stack.history =
      specs.size > 0
        ? await this.#terminal.query<HistoryLine>(`stack history --format json ${stack.name}`, checkout)
        : []
    const number = stack.history.at(-1)?.Revision
    if (number === undefined) return stack.revisions.clear()
    const isSteady = (stack.schemaPromises.get(number) ?? stack.schemaPromise) === stack.schemaPromise
    stack.schemaPromises.set(number, isSteady ? stack.schemaPromise : 'nothing')
    if (number === last && stack.isCertain && stack.revisions.has(number)) return
    const texts = stack.isCertain ? [...specs].map(([name, spec]) => [name, specText(spec)] as const) : []
    stack.revisions.set(number, { services: stack.services, data: stack.data, specs: new Map(texts) })
  }

  async #readStatus(checkout: Checkout): Promise<void> {
    const [status] = await this.#terminal.query<{ Problems: Problem[] }>('status --json', checkout)
    this.#problems = status?.Problems ?? []
  }

  async #remedy(step: RemedyStep): Promise<Command | boolean> {
    const remedy = this.remedies.find(({ line }) => line.startsWith(step.remedy))
    if (!remedy) return false
    const { after, text, problem } = remedy
    const owner = [problem?.Subject.Name ?? '', ...remedy.line.split(' ')].flatMap(
      (name) => this.model.ownerOf(name) ?? [],
    )[0]
    const stack = owner ?? this.model.stack(after.checkout.project.name)
    const checkout = this.#lastCheckout.get(stack.name) ?? after.checkout
    // The status is that of root.
    const as = problem || /admin/i.test(text) ? undefined : after.user
    const on = /^compose /.test(remedy.line)
      ? (/\b[mw]\d\b/.exec(text)?.[0] ?? after.host)
      : after.host.replace(/^w\d/, 'm1')
    const releases = stack.releases.length
    const command = await this.#command({
      shoal: typedLine(remedy),
      in: (problem ? checkout : after.checkout).name,
      on,
      as,
    })
    if (typeof command === 'boolean') return command
    const mayFail =
      stack.mayBeBroken ||
      isByLostVersion(stack, command) ||
      this.model.mayHaveDeployedBadRelease(stack, releases, checkout)
    checkRemedyRuns(remedy, command, mayFail)
    if (command.status !== 0 || !changesState(remedy) || mayFail) return command
    const remains = (what: string): Violation =>
      new Violation('remedy', `after shoal ${command.line}, ${what}`, stack.name)
    if (problem)
      await eventually(this.sim, RECOVERY_MS, async () => {
        await this.#readStatus(checkout)
        const same = this.#problems.find((other) => isSameProblem(other, problem) && other.Remedy === problem.Remedy)
        return same && remains(`the status still has ${same.Kind}: ${same.Cause}`)
      })
    else if (
      after.status !== 0 &&
      !after.isDisturbed &&
      after.line !== command.line &&
      // This remedy replaces the refused command.
      !text.includes('is deployed as a stack') &&
      !/^ ?Service /m.test(after.output)
    ) {
      const again = await this.#command({ shoal: after.line, in: after.checkout.name, on: after.host, as: after.user })
      if (typeof again !== 'boolean' && again.status !== 0 && again.output.includes(text))
        throw remains(`shoal ${after.line} is still refused: ${lastLines(again.output)}`)
    }
    return command
  }
}
