// The migrations of the generated projects, and a log of all runs of their jobs.
import type { Behaviour, Container } from '../model/container.js'
import type { Simulation } from '../simulation.js'
import { imageRelease, isNewer, kindOf, UNFINISHED } from './model/images.js'
import { BUILD_CONTEXT, MIGRATION_COMMAND, RELEASE_FILE, SCHEMA_FILE } from './project.js'

const STACK_LABEL = 'com.docker.stack.namespace'
/** The times at which a migration has written the schema, and at which it exits after it has become healthy, in ms. */
const [MIGRATION_MS, EXIT_MS] = [400, 100]

/** One start of a job's container. */
export interface JobRun {
  readonly container: Container
  /** The stack of the container's task, or its project under `compose up`. */
  readonly stack: string
  /** The release in its image. */
  readonly release: string
  /** The schema that a migration has found; null for other jobs, and for new data. */
  readonly schema: string | null
  readonly hangs: boolean
}

/** Whether a stack is the sealed copy of a project, or the copy of one of its rehearsals. */
const isCopy = (stack: string): boolean => /^copy-|-rehearsal-/.test(stack)

/** The release in a container's image; "" if that is not a project's shared image. */
export function releaseOf({ files }: Container): string {
  const { target } = BUILD_CONTEXT
  const texts = files.list(target).map((name) => files.read(`${target}/${name}`))
  return imageRelease(files.read(`${target}/${RELEASE_FILE}`), texts)
}

export class JobRuns {
  readonly all: JobRun[] = []

  constructor(private readonly sim: Simulation) {}

  /** The migrations that run, and will never end. */
  get hanging(): JobRun[] {
    return this.all.filter(({ container, hangs }) => hangs && container.isRunning)
  }

  /** Whether a migration hangs in the stack itself, or in its rehearsal. */
  hangsIn(stack: string): 'production' | 'rehearsal' | null {
    const stacks = this.hanging.map((run) => run.stack)
    if (stacks.includes(stack)) return 'production'
    return stacks.some((other) => other.startsWith(`${stack}-rehearsal-`)) ? 'rehearsal' : null
  }

  /** Runs the command of a job. With a broken configuration, that exits before it reads any data. */
  start(container: Container, { isBroken }: { readonly isBroken: boolean }): Behaviour {
    const stack =
      container.task.serviceAnnotations?.labels[STACK_LABEL] ?? container.labels['com.docker.compose.project'] ?? ''
    const migrates = !isBroken && container.command.at(-1)!.endsWith(MIGRATION_COMMAND)
    const [release, schema] = [releaseOf(container), migrates ? container.files.read(SCHEMA_FILE) : null]
    const hasWork = migrates && schema !== release && !isNewer(schema ?? '', release)
    const kind = kindOf(release)
    const hangs = hasWork && kind === 'hangs'
    this.all.push({ container, stack, release, schema, hangs })
    if (!hasWork) return { runMs: EXIT_MS, exitCode: isBroken ? 1 : 0 }
    const fails = kind === 'fails' || (kind === 'fails-in-production' && !isCopy(stack))
    if (!write(container, release + UNFINISHED) || fails) return { runMs: EXIT_MS, exitCode: 1 }
    if (hangs) return {}
    this.sim.clock.after(MIGRATION_MS, () => {
      if (container.isRunning && !write(container, release)) container.end(1)
    })
    return { runMs: EXIT_MS }
  }
}

/** Writes the schema, and returns false if the volume is full or read-only. */
function write({ files }: Container, schema: string): boolean {
  try {
    files.write(SCHEMA_FILE, schema)
    return true
  } catch (error) {
    if (/ENOSPC|EROFS/.test((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}
