import { join } from 'node:path'
import { readFileText } from '../../common/file-text.js'
import { runHooks } from '../../compose/executor/hooks.js'
import { containerName, type Project } from '../../compose/index.js'
import { type WatchRule, type WatchWork, watchRules, workFor } from '../../compose/watch.js'
import type { Api } from '../api.js'
import { type Command, Exit } from '../command.js'
import { bringUp, type CreateFlags, style } from './bring-up.js'
import type { Context } from './context.js'
import { stackRefusal } from './deployed.js'
import { Progress } from './progress.js'
import { sync } from './sync.js'

/** Debounce interval in milliseconds, so that files saved together are handled together. */
const DEBOUNCE_MS = 100

interface WatchFlags {
  readonly up: boolean
  readonly prune?: boolean
  readonly quiet?: boolean
}

const FLAGS: CreateFlags = { pull: 'policy', recreate: true, deps: true, start: true }

/** Registers `watch`. */
export function registerWatch(parent: Command, context: Context): void {
  parent
    .command('watch')
    .description('Watch build context for service and rebuild/refresh containers when files are updated')
    .argument('[service...]')
    .option('--no-up', 'do not build & start services before watching')
    .option('--prune', 'prune dangling images on rebuild')
    .option('-q, --quiet', 'hide build output')
    .action(async (services: string[], f: WatchFlags) => {
      const api = await context.api()
      const project = context.project(services)
      const rules = rulesOf(context, project)
      if (await context.usesStack()) throw stackRefusal(project.name, 'watch')
      if (f.up) {
        const progress = new Progress(context.cli, style(context, f.quiet))
        await bringUp(context, api, services, { ...FLAGS, build: hasBuilds(project) }, { progress }).finally(() =>
          progress.close(),
        )
      }
      const watching = await watch(context, api, rules, f)
      await new Promise<void>((resolve) => {
        for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => resolve())
      })
      await watching.close()
    })
}

const hasBuilds = (p: Project): boolean => Object.values(p.services).some((s) => s.build)

/**
 * The rules of the selected services.
 *
 * @throws Exit if there is nothing to watch
 */
export function rulesOf(context: Context, p: Project): WatchRule[] {
  const readIgnored = (directory: string): string | null => {
    try {
      return readFileText(join(directory, '.dockerignore'))
    } catch {
      return null // Without the file nothing is ignored.
    }
  }
  const rules = watchRules(p, readIgnored, context.warn)
  if (rules.length > 0) return rules
  throw new Exit(1, "none of the selected services is configured for watch, consider setting a 'develop' section")
}

/** A running watch. */
export interface Watching {
  close(): Promise<void>
}

/** Keeps the containers up to date with the files until it is closed. */
export async function watch(
  context: Context,
  api: Api,
  rules: readonly WatchRule[],
  f: Pick<WatchFlags, 'prune' | 'quiet'>,
): Promise<Watching> {
  const print = (text: string): void => context.cli.err(`${text}\n`)
  const changed = new Set<string>()
  let timer: NodeJS.Timeout | null = null
  let working = Promise.resolve()
  const flush = async (): Promise<void> => {
    const files = [...changed]
    changed.clear()
    for (const work of workFor(rules, files)) {
      try {
        await refresh(context, api, work, f, print)
      } catch (e) {
        // The next change may fix the cause.
        context.warn(`service ${work.service}: ${(e as Error).message}`)
      }
    }
  }
  const onChange = (path: string): void => {
    if (!rules.some((r) => r.isWanted(path))) return
    changed.add(path)
    if (timer) clearTimeout(timer)
    timer = setTimeout(() => {
      working = working.then(flush)
    }, DEBOUNCE_MS)
  }
  const { watch: observe } = await import('chokidar')
  const watcher = observe([...new Set(rules.map((r) => r.path))], {
    ignored: (path, stats) => stats?.isDirectory() === true && rules.every((r) => r.isPruned(path)),
    followSymlinks: false,
    ignorePermissionErrors: true,
  })
  watcher.on('error', (e) => context.warn((e as Error).message))
  const initial: string[] = []
  const begin = (path: string): void => void initial.push(path)
  watcher.on('add', begin)
  await new Promise<void>((resolve) => watcher.once('ready', () => resolve()))
  watcher.off('add', begin)
  watcher.on('all', (event, path) => {
    if (event !== 'addDir') onChange(path)
  })
  const first = workFor(
    rules.filter((r) => r.isInitial),
    initial,
  )
  for (const work of first) await refresh(context, api, work, f, print)
  print('Watch enabled')
  return {
    close: async () => {
      if (timer) clearTimeout(timer)
      await watcher.close()
      await working
      print('Watch disabled')
    },
  }
}

async function refresh(
  context: Context,
  api: Api,
  { service, rebuilds, copied, restarts, execs }: WatchWork,
  f: Pick<WatchFlags, 'prune' | 'quiet'>,
  print: (text: string) => void,
): Promise<void> {
  if (rebuilds) {
    print(`Rebuilding service "${service}" after changes were detected...`)
    const progress = new Progress(context.cli, 'quiet')
    await bringUp(context, api, [service], { ...FLAGS, deps: false, build: true }, { progress })
    if (f.prune) await api.post('/images/prune', { query: { filters: { dangling: ['true'] } } })
    return print(`service "${service}" successfully built`)
  }
  const { name } = context.projectOrName()
  const containers = await context.containers(name, { services: [service], all: false })
  if (copied.length > 0) print(`Syncing service "${service}" after ${copied.length} changes were detected`)
  await Promise.all(
    containers.map(async (c) => {
      if (copied.length > 0) await sync(api, c.Id, copied)
      await runHooks(api, execs, c.Id)
      if (!restarts) return
      await api.post(`/containers/${c.Id}/restart`)
      print(`container "${containerName(c)}" restarted`)
    }),
  )
}
