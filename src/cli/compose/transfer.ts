import { findImages, type Image } from '../../compose/executor/engine.js'
import { hookImages, imageOf, type Service } from '../../compose/index.js'
import { type Command, collect, Exit } from '../command.js'
import { registryAuthHeader } from '../registry-auth.js'
import { style } from './bring-up.js'
import { buildServices } from './build.js'
import type { Context } from './context.js'
import { pullImage, transfer } from './images.js'
import { Progress } from './progress.js'

interface PullFlags {
  readonly quiet?: boolean
  readonly includeDeps?: boolean
  readonly ignorePullFailures?: boolean
  readonly ignoreBuildable?: boolean
  readonly policy?: string
}

interface BuildFlags {
  readonly buildArg?: string[]
  readonly cache: boolean
  readonly memory?: string
  readonly pull?: boolean
  readonly push?: boolean
  readonly quiet?: boolean
  readonly ssh?: string[]
  readonly withDependencies?: boolean
}

/** Policies by which an image that is here is not pulled. */
const KEEPING: ReadonlySet<string> = new Set(['missing', 'if_not_present'])

/** Whether an image's tag is `latest`. What it names changes, so `pull` asks the registry whatever the policy. */
const isLatest = (image: string): boolean => !image.includes('@') && !/:(?!latest$)[^/:]+$/.test(image)

/** Registers `pull`, `push` and `build`. */
export function registerTransfer(parent: Command, context: Context): void {
  parent
    .command('pull')
    .description('Pull service images')
    .argument('[service...]')
    .option('-q, --quiet', 'pull without printing progress information')
    .option('--include-deps', 'also pull services declared as dependencies')
    .option('--ignore-buildable', 'ignore images that can be built')
    .option('--ignore-pull-failures', 'pull what it can and ignores images with pull failures')
    .option('--policy <policy>', 'apply pull policy ("missing"|"always")')
    .action(async (services: string[], f: PullFlags) => {
      if (f.policy && f.policy !== 'missing' && f.policy !== 'always')
        throw new Exit(1, `unsupported --policy value ${JSON.stringify(f.policy)}: use missing or always`)
      const api = await context.api()
      const project = context.project(services, f.includeDeps ?? services.length === 0)
      const policyOf = (s: Service): string => f.policy ?? s.pull_policy ?? 'always'
      const built = Object.keys(project.services).flatMap((n) =>
        project.services[n]!.build ? imageOf(project, n) : [],
      )
      const hooks = Object.values(project.services).flatMap((s) =>
        hookImages(s)
          .filter((image) => !built.includes(image))
          .map((image): Service => ({ image, pull_policy: policyOf(s) === 'build' ? 'missing' : policyOf(s) })),
      )
      const all = [...hooks, ...Object.values(project.services)]
      const areSomeKept = all.some((s) => KEEPING.has(policyOf(s)))
      const here = areSomeKept ? await findImages(api, project) : new Map<string, Image>()
      const wanted = all.filter((s) => {
        if (!s.image || (f.ignoreBuildable && s.build) || policyOf(s) === 'never' || policyOf(s) === 'build')
          return false
        return !(KEEPING.has(policyOf(s)) && here.has(s.image) && !isLatest(s.image))
      })
      await each(context, f.quiet, [...new Map(wanted.map((s) => [s.image!, s]))], async ([image, s], progress) => {
        try {
          await pullImage(api, image, s.platform ?? project.platform, progress)
        } catch (e) {
          // An image that can be built need not exist in a registry.
          if (!f.ignorePullFailures && !s.build) throw e
          context.warn((e as Error).message)
        }
      })
    })
  parent
    .command('push')
    .description('Push service images')
    .argument('[service...]')
    .option('-q, --quiet', 'push without printing progress information')
    .option('--include-deps', 'also push images of services declared as dependencies')
    .option('--ignore-push-failures', 'push what it can and ignores images with push failures')
    .action((services: string[], f: { quiet?: boolean; includeDeps?: boolean; ignorePushFailures?: boolean }) =>
      push(context, services, f),
    )
  parent
    .command('build')
    .description('Build or rebuild services')
    .argument('[service...]')
    .option('--build-arg <name=value>', 'set build-time variables for services', collect)
    .option('--no-cache', 'do not use cache when building the image')
    .option('-m, --memory <bytes>', 'set memory limit for the build container')
    .option('--pull', 'always attempt to pull a newer version of the image')
    .option('--push', 'push service images')
    .option('--ssh <key>', 'SSH keys for the builds of all services (default, or ID=PATH)', collect)
    .option('--builder <builder>', 'ignored: the daemon has one builder (for docker buildx compatibility)')
    .option('-q, --quiet', "don't print anything to STDOUT")
    .option('--with-dependencies', 'also build dependencies (transitively)')
    .action(async (services: string[], f: BuildFlags) => {
      const project = context.project(services, f.withDependencies ?? services.length === 0)
      const names = Object.keys(project.services).filter((n) => project.services[n]!.build)
      const { lookup } = context.projectFiles()
      // A name without a value gets that of the project's environment, which includes .env.
      const args = (f.buildArg ?? []).map((a) => (a.includes('=') || lookup(a) === undefined ? a : `${a}=${lookup(a)}`))
      const more = [
        ...args.flatMap((a) => ['--build-arg', a]),
        ...(f.cache ? [] : ['--no-cache']),
        ...(f.memory ? ['--memory', f.memory] : []),
        ...(f.pull ? ['--pull'] : []),
        ...(f.quiet ? ['--quiet'] : []),
        ...(f.ssh ?? []).flatMap((key) => ['--ssh', key]),
      ]
      if (names.length === 0) return context.cli.err('no service has a build section\n')
      const built = await buildServices(context.cli, project, names, { more })
      if (f.push) await push(context, built, { quiet: f.quiet ?? false })
    })
}

async function push(
  context: Context,
  services: readonly string[],
  f: { quiet?: boolean; includeDeps?: boolean; ignorePushFailures?: boolean },
): Promise<void> {
  const api = await context.api()
  const project = context.project(services, f.includeDeps ?? services.length === 0)
  const images = Object.values(project.services).flatMap((s) =>
    s.build && s.image ? [s.image, ...(s.build.tags ?? [])] : [],
  )
  if (images.length === 0) context.warn('no service has both a build section and an image name: nothing was pushed')
  await each(context, f.quiet, [...new Set(images)], async (image, progress) => {
    const colon = image.lastIndexOf(':')
    const hasTag = colon > image.lastIndexOf('/')
    const repository = hasTag ? image.slice(0, colon) : image
    progress.report(`Image ${image}`, 'Pushing')
    try {
      const stream = await api.stream('POST', `/images/${repository}/push`, {
        query: { tag: hasTag ? image.slice(colon + 1) : 'latest' },
        headers: registryAuthHeader(repository),
      })
      await transfer(stream, image, progress)
      progress.report(`Image ${image}`, 'Pushed')
    } catch (e) {
      if (!f.ignorePushFailures) throw e
      context.warn((e as Error).message)
    }
  })
}

/** Calls `act` for all at the same time, within --parallel. The first error is thrown once all calls have ended. */
async function each<T>(
  context: Context,
  quiet: boolean | undefined,
  all: readonly T[],
  act: (one: T, progress: Progress) => Promise<void>,
): Promise<void> {
  const progress = new Progress(context.cli, style(context, quiet))
  const ends = await Promise.allSettled(all.map((one) => context.limited(() => act(one, progress))))
  progress.close()
  for (const e of ends) if (e.status === 'rejected') throw e.reason
}
