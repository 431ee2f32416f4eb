// `shoal lab exercise`. Its flags are declared in cli/lab.
import { dirname } from 'node:path'
import { systemClock } from '../../common/clock.js'
import { conflict, invalid, notFound } from '../../common/errors.js'
import { SHOAL, shoalCommand } from '../binaries.js'
import type { Contexts, Terminal } from '../commands.js'
import { Lab } from '../lab.js'
import { checkLabName } from '../plan.js'
import { builtInFiles, EXERCISES_DIR, exerciseName, findExercise } from './catalog.js'
import type { Exercise } from './file.js'
import { judge, resultLines } from './judge.js'
import { observe } from './observe.js'
import { prepare } from './prepare.js'
import { type Progress, readProgress, writeProgress } from './progress.js'
import { forStudent } from './texts.js'

const MODES = ['check', 'task', 'solution'] as const

export interface ExerciseFlags extends Partial<Readonly<Record<(typeof MODES)[number], boolean>>> {
  readonly name: string
  readonly subnet?: string
  readonly force?: boolean
}

/** The contexts of labs, and what decides the engine of the user's commands. */
export interface UserContexts extends Contexts {
  current(): string
  /** The variables that are set and take precedence over the current context. */
  readonly overrides: readonly string[]
}

/** The YAML parser is only loaded when it is needed. */
const read = async (file: string, { warn }: Terminal): Promise<Exercise> =>
  (await import('./file.js')).readExercise(file, process.env, warn)

/** The command that starts an exercise. */
function startCommand(file: string): string {
  const quoted = /^[\w./-]+$/.test(file) ? file : `'${file.replaceAll("'", "'\\''")}'`
  return `shoal lab exercise ${builtInFiles().includes(file) ? exerciseName(file) : quoted}`
}

/** Lists the exercises, prepares one, or does what a flag asks for. Returns false for a check that is not passed. */
export async function exercise(
  nameOrFile: string | undefined,
  flags: ExerciseFlags,
  output: Terminal,
  contexts: UserContexts,
): Promise<boolean> {
  checkLabName(flags.name)
  const say = (...lines: string[]): void => output.print(forStudent(lines.join('\n'), flags.name))
  const [mode, second] = MODES.filter((flag) => flags[flag])
  if (second) throw invalid('conflictingFlags', `--${mode} and --${second} do different things: give one of them`)
  const unused = (['subnet', 'force'] as const).find((flag) => flags[flag] !== undefined)
  if (unused && (mode || nameOrFile === undefined))
    throw invalid('conflictingFlags', `--${unused} is only for starting an exercise: leave it out`)
  const file = nameOrFile === undefined ? undefined : findExercise(nameOrFile)
  if (mode === 'check') return check(flags.name, file, output, say)
  if (!mode && !file) {
    say(...(await listLines(output)))
    return true
  }
  const chosen = await read(file ?? openExercise(flags.name).progress.file, output)
  if (mode === 'solution') {
    if (!chosen.solution) throw notFound('noSolution', `${chosen.file} has no "solution": ask its author`)
    say(chosen.solution)
    return true
  }
  const steps = mode ? [] : shellSteps(await prepare(chosen, flags, output, contexts), contexts)
  say(...(mode ? [] : ['']), ...taskLines(chosen), ...steps)
  return true
}

async function listLines(terminal: Terminal): Promise<string[]> {
  const all = await Promise.all(builtInFiles().map((file) => read(file, terminal)))
  const width = Math.max(...all.map(({ name }) => name.length))
  return [
    ...[{ name: 'NAME', title: 'TITLE' }, ...all].map(({ name, title }) => `${name.padEnd(width)}  ${title}`),
    '',
    `To begin: ${startCommand(all[0]!.file)}`,
    `To write your own, copy a file of ${EXERCISES_DIR}.`,
  ]
}

const taskLines = ({ title, task, file, solution }: Exercise): string[] => [
  title,
  '='.repeat(title.length),
  '',
  task,
  '',
  'Check your work:  shoal lab exercise --check',
  'Read this again:  shoal lab exercise --task',
  ...(solution ? ['See a solution:   shoal lab exercise --solution'] : []),
  `Start again:      ${startCommand(file)}`,
]

/** What the student has to run so that the task's commands reach the lab. */
function shellSteps(context: string, { current, overrides }: UserContexts): string[] {
  const commands = [
    ...(shoalCommand() === 'shoal' ? [] : [`export PATH="${dirname(SHOAL)}:$PATH"`]),
    ...(overrides.length > 0 ? [`unset ${overrides.join(' ')}`] : []),
    ...(current() === context ? [] : [`shoal context use ${context}`]),
  ]
  return commands.length > 0 ? ['', 'First, send your commands to the lab:', ...commands.map((c) => `  ${c}`)] : []
}

function openExercise(name: string): { lab: Lab; progress: Progress } {
  const lab = Lab.find(name, systemClock)
  const progress = lab && readProgress(lab.plan)
  if (lab && progress) return { lab, progress }
  const why = lab ? `lab "${name}" has no exercise` : `no lab "${name}"`
  throw notFound('noExercise', forStudent(`${why}; start one with: shoal lab exercise NAME`, name))
}

async function check(
  name: string,
  file: string | undefined,
  terminal: Terminal,
  say: (...lines: string[]) => void,
): Promise<boolean> {
  const { lab, progress } = openExercise(name)
  const refuse = (why: string, start: string): never => {
    throw conflict('notPrepared', forStudent(`lab "${name}" ${why}; prepare it with: ${startCommand(start)}`, name))
  }
  if (file && file !== progress.file) refuse(`has the exercise ${progress.file}, not ${file}`, file)
  const startMs = progress.startMs ?? refuse('was not prepared completely', progress.file)
  lab.requireRunning()
  const { checks } = await read(progress.file, terminal)
  const results = await judge(checks, await observe(lab, startMs), progress.remembered)
  const done = results.filter(({ missing }) => missing.length === 0).map((result) => result.check)
  const remembered = done.filter((c) => c.isRemembered).map((c) => c.goal)
  if (remembered.some((goal) => !progress.remembered.includes(goal)))
    await lab.exclusive(async () => {
      // The exercise may have been started again meanwhile.
      if (readProgress(lab.plan)?.startMs === startMs) await writeProgress(lab.plan, { ...progress, remembered })
    })
  const isSolved = done.length === checks.length
  const files = builtInFiles()
  const next = files.includes(progress.file) && files[files.indexOf(progress.file) + 1]
  const solved = next ? `Solved. Next: ${startCommand(next)}` : 'Solved. To remove the lab: shoal lab down'
  const open = `Not solved yet: ${done.length} of ${checks.length} done. A change can take some seconds to show.`
  say(...resultLines(results), '', isSolved ? solved : open)
  return isSolved
}
