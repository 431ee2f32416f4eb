import { posix } from 'node:path'
import type { RunMount, RunStep } from '../graph.js'
import { fileNameOf, type Heredoc, wholeMark, withoutTabs } from './heredoc.js'
import type { RunInstruction } from './instructions.js'
import { readMount } from './mounts.js'
import { dockerfileError } from './source-error.js'
import type { StagePlan } from './stage-plan.js'

/** The directory for a heredoc that is an executable script. */
const INLINE_DIR = '/dev/pipes'
const PROXIES = ['HTTP_PROXY', 'HTTPS_PROXY', 'FTP_PROXY', 'NO_PROXY', 'ALL_PROXY']

interface Command {
  readonly args: readonly string[]
  /** The program's text; null if a shell runs it. */
  readonly program: Heredoc | null
  readonly shown: string
}

const ends = (h: Heredoc): string => `\n${h.content}${h.name}`

function summary(text: string): string {
  const [first = '', ...more] = text.trim().split('\n')
  return more.length > 0 ? `${first}...` : first
}

/** What is run, with heredocs: a script alone, or a command line that has some. */
function commandOf(plan: StagePlan, { line, heredocs, code }: RunInstruction): Command {
  const { state } = plan
  const [text = ''] = line.words
  const [first] = heredocs
  if (!line.isShell) return { args: line.words, program: null, shown: code }
  if (!first) return { args: state.withShell(text), program: null, shown: code }
  if (!wholeMark(text)) return { args: state.withShell(text + heredocs.map(ends).join('')), program: null, shown: code }
  const script = first.stripsTabs ? withoutTabs(first.content) : first.content
  const shown = `${code} (${summary(first.content)})`
  if (!script.startsWith('#!')) return { args: state.withShell(script), program: null, shown }
  const program = { ...first, content: script }
  return { args: state.withShell(posix.join(INLINE_DIR, fileNameOf(first))), program, shown }
}

function inlineMount(plan: StagePlan, { name, content }: Heredoc): RunMount {
  const from = plan.scope.steps.add({
    ...{ kind: 'copy', name: '[internal] preparing inline document', range: null, ignoreCache: false },
    ...{ base: null, destination: '/', chown: null, chmod: '755', isLink: false },
    items: [{ type: 'content', name, content }],
  })
  return { type: 'bind', target: INLINE_DIR, from, source: '', isWritable: false }
}

/** Proxies that the client gives, in both spellings that programs look for. */
const proxyEnv = (buildArgs: Readonly<Record<string, string>>): string[] =>
  PROXIES.flatMap((name) => {
    const given = Object.keys(buildArgs).filter((key) => key.toUpperCase() === name)
    const value = buildArgs[given.sort().at(-1) ?? '']
    return value === undefined ? [] : [`${name}=${value}`, `${name.toLowerCase()}=${value}`]
  })

function networkOf(plan: StagePlan, own: RunInstruction['network']): RunStep['network'] {
  const { network, entitlements = [] } = plan.scope.options
  if (own === 'host' && network !== 'host' && !entitlements.includes('network.host'))
    throw dockerfileError('RUN --network=host is not allowed; allow it with "docker buildx build --allow network.host"')
  return own === 'default' ? network : own
}

/** @throws invalid `badDockerfile` */
export function planRun(plan: StagePlan, step: RunInstruction): void {
  const { state, scope } = plan
  const { buildArgs, extraHosts, shmSizeBytes, ulimits, cgroupParent, hostname } = scope.options
  const { args, program, shown } = commandOf(plan, step)
  const namespace = buildArgs.BUILDKIT_CACHE_MOUNT_NS ?? ''
  const mounts: RunMount[] = []
  for (const text of step.mounts) {
    const mount = readMount(text, {
      workingDir: state.workingDir,
      agents: mounts.filter((m) => m.type === 'ssh').length,
      expand: (word) => plan.expand(word),
      tree: (path, from) => plan.tree(from, path),
    })
    mounts.push(mount.type === 'cache' && namespace !== '' ? { ...mount, id: `${namespace}/${mount.id}` } : mount)
  }
  if (program) mounts.push(inlineMount(plan, program))
  // The value of a secret's variable is not known here. The value that it replaces must not be shown instead.
  const env = new Map(state.env)
  for (const mount of mounts) if (mount.type === 'secret' && mount.env !== null) env.set(mount.env, '****')
  plan.add(
    (common) => ({
      ...common,
      kind: 'run',
      args,
      env: state.environment(),
      proxyEnv: proxyEnv(buildArgs),
      workingDir: state.workingDir,
      user: state.settings.User ?? '',
      mounts,
      network: networkOf(plan, step.network),
      ...{ extraHosts, shmSizeBytes, ulimits, cgroupParent, ...(hostname ? { hostname } : {}) },
      platform: state.platform,
    }),
    shownCommand(plan, shown, env),
  )
  const values = state.ownArgs.map((name) => `${name}=${state.env.get(name) ?? state.args.get(name)}`)
  const before = values.length > 0 ? `|${values.length} ${values.join(' ')} ` : ''
  state.addHistory(`RUN ${before}${args.join(' ')} # buildkit`, true)
}

function shownCommand(plan: StagePlan, text: string, env: ReadonlyMap<string, string>): string {
  try {
    return plan.scope.expander.expand(text, env, { keepsQuotes: true, keepsUnset: true }).text
  } catch {
    return text // a shell may know more than this
  }
}
