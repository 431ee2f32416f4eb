// Brings a lab into the state in which an exercise begins.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { systemClock } from '../../common/clock.js'
import { conflict, unavailable } from '../../common/errors.js'
import { printable } from '../../common/printable.js'
import { createLab, removeIfAbandoned, updateLab } from '../apply.js'
import { SHOAL, SHOALD } from '../binaries.js'
import type { Contexts, Terminal } from '../commands.js'
import { Lab, requireRoot } from '../lab.js'
import { checkKernelSupport } from '../links.js'
import { type LabPlan, labSocket, planSpec } from '../plan.js'
import { checkSubnet, freeSubnet } from '../preflight.js'
import { listSnapshots } from '../snapshots.js'
import { BUSYBOX, isStatic } from '../web-image.js'
import { checkStacks } from '../workloads.js'
import { exerciseName } from './catalog.js'
import type { Exercise } from './file.js'
import { createNextEngine } from './next-engine.js'
import { type Progress, readProgress, writeProgress } from './progress.js'
import { resetLab } from './reset.js'
import { usesNextEngine, withLabName, withNextEngine } from './texts.js'

/** Enough for an error that is followed by a command's usage. */
const SETUP_LINES_SHOWN = 10
const LINE_LENGTH_MAX = 500

/** Says what a lab has that no exercise has made; null if there is nothing. */
function usersPart({ plan }: Lab, progress: Progress | null): string | null {
  if (!progress) return 'was not made by an exercise'
  const hosts = plan.hosts.map((host) => host.name).filter((name) => !progress.hosts.includes(name))
  const stacks = Object.keys(plan.stacks ?? {}).filter((name) => !progress.stacks.includes(name))
  const parts = Object.entries({ hosts, stacks, snapshots: listSnapshots(plan) })
    .filter(([, names]) => names.length > 0)
    .map(([kind, names]) => `${kind} of yours (${names.join(', ')})`)
  return parts.length > 0 ? `has ${parts.join(' and ')}` : null
}

/** @throws unavailable, with the end of the script's output */
export async function runSetup({ setup, file }: Exercise, plan: Pick<LabPlan, 'name' | 'dir'>): Promise<void> {
  const address = `unix://${labSocket(plan.name)}`
  const PATH = [dirname(SHOAL), process.env.PATH].join(delimiter)
  const env = { ...process.env, PATH, DOCKER_HOST: address, SHOAL_HOST: address, DOCKER_CONTEXT: undefined }
  const script = withNextEngine(withLabName(setup, plan.name), plan.name)
  const log = join(plan.dir, 'exercise.log')
  const out = openSync(log, 'w', 0o600)
  const child = spawn('sh', ['-ec', script], { cwd: dirname(file), env, stdio: ['ignore', out, out] })
  closeSync(out)
  const [status, signal] = (await once(child, 'exit')) as [number | null, string | null]
  if (status === 0) return
  const lines = readFileSync(log, 'utf8')
    .split('\n')
    .filter((line) => line.trim() !== '')
  const shown = lines.slice(-SETUP_LINES_SHOWN).map((line) => `\n  ${printable(line, LINE_LENGTH_MAX)}`)
  throw unavailable(
    'setupFailed',
    `${file}: setup: ended with ${signal ?? `status ${status}`}${shown.join('')}\nIts output is in ${log}. Correct the cause, and start the exercise again`,
  )
}

/** Creates the exercise's lab, in place of any other of that name. Returns the name of its context. */
export async function prepare(
  exercise: Exercise,
  flags: { readonly name: string; readonly subnet?: string },
  terminal: Terminal,
  contexts: Contexts,
): Promise<string> {
  const { name } = flags
  requireRoot()
  if (process.env.SHOAL_LAB_EXEC)
    throw conflict('insideLab', 'an exercise replaces the hosts of the lab: start it outside "lab exec"')
  if (exercise.checks.some((check) => check.needsShell) && !isStatic(BUSYBOX))
    throw conflict('noShell', `exercise ${exercise.name} needs a shell in its containers: install busybox-static`)
  await removeIfAbandoned(Lab.find(name, systemClock))
  const old = Lab.find(name, systemClock)
  const previous = old && readProgress(old.plan)
  const { links, ...file } = exercise.lab
  const subnet = flags.subnet ?? file.subnet ?? old?.plan.subnet ?? (await freeSubnet())
  const spec = { ...file, name, subnet }
  const plan = planSpec(spec)
  // What can be refused is refused while the old lab is still there.
  contexts.check(name, labSocket(name))
  await checkSubnet(plan)
  await checkKernelSupport(links)
  await checkStacks(plan)
  const own = old && usersPart(old, previous)
  if (own)
    await terminal.confirm(
      `WARNING! Lab "${name}" ${own}. This will remove it, with all its files, volumes and snapshots.\nTo keep it, give the exercise another lab with --name.`,
    )
  const discarded = previous ? `, in place of the work on ${exerciseName(previous.file)}` : ''
  terminal.print(`Preparing lab "${name}" for ${exercise.name}${discarded} ...`)

  const session = { ...terminal, print: (): void => {}, clock: systemClock }
  const names = { hosts: plan.hosts.map((host) => host.name), stacks: Object.keys(plan.stacks ?? {}) }
  const progress = { file: exercise.file, ...names, remembered: [] }
  const reuse = async (lab: Lab, { hosts, stacks }: Progress): Promise<boolean> => {
    // If this is interrupted, the lab has parts of both exercises.
    await writeProgress(plan, { ...progress, hosts: [...hosts, ...names.hosts], stacks: [...stacks, ...names.stacks] })
    if (!(await resetLab(lab, plan))) return false
    await updateLab(lab, { plan: planSpec(spec, lab.plan.hosts), links }, session)
    return true
  }
  const isReused = old && previous && !own && (await old.exclusive(() => reuse(old, previous)))
  if (!isReused) {
    await old?.down()
    let isFormed = false
    await createLab({ plan, links }, SHOALD, session, () => {
      isFormed = true
    }).catch(async (e: unknown) => {
      // A lab whose stack has failed stays, and is the exercise's.
      if (isFormed) await writeProgress(plan, progress)
      throw e
    })
  }
  await writeProgress(plan, progress)
  const context = contexts.create(name, labSocket(name))
  if (usesNextEngine(exercise)) createNextEngine(plan)
  if (exercise.setup) await runSetup(exercise, plan)
  await writeProgress(plan, { ...progress, startMs: systemClock.now() })
  return context
}
