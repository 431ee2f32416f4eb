// An operator who does what Shoal's messages advise.
import type { Rng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import { commandWords, parseCommand, type Remedy, remediesIn, type Verb } from './command.js'
import { HOSTS, type StackStatus, WORKERS } from './driver.js'
import type { Stack } from './stack.js'
import { Violation } from './violation.js'

/** How long the tasks may take to run after the last command, in ms. */
const RECOVERY_TIMEOUT_MS = 240_000
/** How long a remedy has to be shown before it is followed, in ms. */
const REMEDY_DELAY_MS = 4000
/** How long tasks are waited for while a host is off, in ms. */
const OUTAGE_TIMEOUT_MS = 15_000
const REMEDIES_MAX = 8
/** The remedies that can let a waiting task start. */
const RECOVERY_VERBS: readonly Verb[] = [
  'volume adopt',
  'volume abandon',
  'volume failover',
  'volume restore',
  'volume move',
]

/** Runs a command. If its error has a remedy, follows that and tries again. Returns whether the command has succeeded. */
export async function runCommand(stack: Stack, rng: Rng, line: string): Promise<boolean> {
  const command = parseCommand(line)!
  const name = command.args[0] ?? ''
  const isNamed = (volume: string): boolean => volume === name || stack.isGroup(name)
  const { ok, output } = await stack.run(command, isNamed)
  const [remedy] = ok ? [] : ownRemedies(stack, output)
  if (!remedy) return ok
  const isSameVerb = remedy.command.verb === command.verb
  const acceptsLoss = (volume: string): boolean =>
    isNamed(volume) ? isSameVerb || remedy.announcesLoss : output.includes(volume)
  if (!(await follow(stack, rng, remedy, acceptsLoss))) return false
  if (isSameVerb) return true
  await stack.refresh()
  return (await stack.run(command, isNamed)).ok
}

/**
 * Waits until all services run, follows the remedies for those that wait, and checks the data. While a host is off, services
 * may stay down, and the operator sometimes prefers to wait for the host.
 */
export async function converge(stack: Stack, rng: Rng): Promise<void> {
  const { offHost, driver } = stack.cluster
  const waitsForHost = offHost !== null && rng.random() < 0.3
  const tried: string[] = []
  let commandMs = driver.clock.monotonic()
  let adviceMs = Infinity
  for (;;) {
    const nowMs = driver.clock.monotonic()
    const { tasks, volumes, messages, readyNodes } = await stack.refresh()
    const isMoving = volumes.some((volume) => volume.isMoving)
    const isRunning = tasks.every((task) => task && stack.volumes.every((volume) => stack.isReady(volume)))
    if (!isMoving && isRunning && (await stack.write())) return offHost ? undefined : stack.checkReadable()

    const isBusy = isMoving || isRunning || readyNodes.size < HOSTS.length - (offHost ? 1 : 0)
    const remedies = (isBusy ? [] : messages)
      .flatMap((message) => ownRemedies(stack, message))
      .filter(({ command }) => RECOVERY_VERBS.includes(command.verb))
    if (remedies.length > 0 && waitsForHost) return
    adviceMs = remedies.length > 0 ? Math.min(adviceMs, nowMs) : Infinity
    if (nowMs - adviceMs >= REMEDY_DELAY_MS && tried.length < (offHost ? 2 : REMEDIES_MAX)) {
      const untried = remedies.filter((remedy) => !tried.includes(lineOf(remedy)))
      const remedy = (rng.random() < 0.6 ? untried[0] : pick(rng, untried)) ?? pick(rng, remedies)
      tried.push(lineOf(remedy))
      stack.log(`Shoal says: ${remedy.message}`)
      await follow(stack, rng, remedy, () => remedy.announcesLoss)
      commandMs = driver.clock.monotonic()
      adviceMs = Infinity
    }
    if (offHost && !isMoving && nowMs - commandMs > OUTAGE_TIMEOUT_MS) return
    if (nowMs - commandMs > RECOVERY_TIMEOUT_MS) throw new Violation('recovery', outageText(stack.status))
  }
}

function outageText({ tasks, volumes, messages }: StackStatus): string {
  return [
    `the stack does not recover; ${tasks.filter(Boolean).length} of ${tasks.length} tasks are listed as running`,
    ...volumes.map(({ name, group, home, status }) => `${name} (group ${group}, home ${home}): ${status}`),
    ...messages,
  ].join('\n    ')
}

const lineOf = ({ command }: Remedy): string => commandWords(command).join(' ')

/** The remedies that name a volume of the stack. Others could change the data of another sequence. */
const ownRemedies = (stack: Stack, message: string): Remedy[] =>
  remediesIn(message).filter(({ command }) => command.args[0]?.startsWith(`${stack.name}_`))

/** Runs a remedy, and the remedy in its error. Returns whether the last one has succeeded. */
async function follow(
  stack: Stack,
  rng: Rng,
  { command }: Remedy,
  acceptsLoss: (volume: string) => boolean,
  followsError = true,
): Promise<boolean> {
  const args = [...command.args]
  const flags = { ...command.flags }
  if (args[1] === 'NODE')
    args[1] = command.verb === 'volume adopt' ? await chooseHost(stack, rng, args[0]!) : anyHost(stack, rng)
  if (flags.node === 'NODE') flags.node = anyHost(stack, rng)
  const { ok, output } = await stack.run({ ...command, args, flags }, acceptsLoss)
  stack.cluster.count(`remedy: ${command.verb}`, ok)
  const [next] = ok || !followsError ? [] : ownRemedies(stack, output)
  return next ? follow(stack, rng, next, (volume) => next.announcesLoss || acceptsLoss(volume), false) : ok
}

/** Chooses the node of an adopt, as an operator who has looked at the copies: a host that has the expected data, or any. */
async function chooseHost(stack: Stack, rng: Rng, name: string): Promise<string> {
  const complete = (await stack.copies()).filter(
    ({ volume, owner, writes }) =>
      [volume, owner].includes(name) && stack.model(volume).missingInTask(writes).length === 0,
  )
  return (complete.find(({ isRetired }) => !isRetired) ?? complete[0])?.host ?? anyHost(stack, rng)
}

/** A host that is on and can run the tasks. It is `except` only if there is no other. */
export function anyHost({ cluster, release }: Stack, rng: Rng, except?: string | null): string {
  const hosts = (release.needsWorker ? WORKERS : HOSTS).filter((host) => host !== cluster.offHost)
  const others = hosts.filter((host) => host !== except)
  return pick(rng, others) ?? hosts[0]!
}
