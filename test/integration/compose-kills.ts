// The daemon dies in the middle of `up`, `down` or `stack deploy`: the next call does the rest, and until then `ls` tells what is there.
import type { ComposeFolder } from './compose-kit.js'
import { call, clock, docker, type Lab, type LabHost, until } from './support.js'
import { traces } from './traces.js'

const RUNS = 'command: [sh, -c, "trap exit TERM; sleep 1d & wait"]'
const project = (image: string): string => `name: kp
services:
  db:
    image: ${image}
    ${RUNS}
    volumes: ["data:/data", "/unnamed"]
    healthcheck: {test: [CMD, "true"], interval: 100ms}
  api: {image: "${image}", ${RUNS}, depends_on: {db: {condition: service_healthy}}, networks: [default, back]}
  web: {image: "${image}", ${RUNS}, depends_on: [api]}
networks: {back: }
volumes: {data: }
`
const QUICK = 'deploy: {update_config: {monitor: 1ms}}'
const stack = (image: string): string => `services:
  db: {image: "${image}", ${RUNS}, ${QUICK}, secrets: [token]}
  web: {image: "${image}", ${RUNS}, ${QUICK}, depends_on: [db], configs: [text]}
secrets: {token: {environment: TOKEN}}
configs: {text: {content: text}}
`

export const VERBS = ['up', 'down', 'deploy'] as const
export type Verb = (typeof VERBS)[number]

const UP = ['compose', '-f', 'kills.yaml', 'up', '-d']
const DOWN = ['compose', '-f', 'kills.yaml', 'down', '-v']
interface Case {
  readonly words: readonly string[]
  /** Brings about what there must be before it. */
  readonly before: readonly string[]
  /** What must be there when it is done. */
  readonly wanted: readonly string[]
}
/** What belongs to the project or the stack, by the kinds of the Engine API. */
const KINDS: Readonly<Record<Verb, readonly string[]>> = {
  up: ['containers', 'networks', 'volumes'],
  down: ['containers', 'networks', 'volumes'],
  deploy: ['services', 'networks', 'secrets', 'configs'],
}

interface Listed {
  readonly Name?: string
  readonly Names?: readonly string[]
  readonly State?: string
  readonly Spec?: { readonly Name: string }
}

async function things(h: LabHost, verb: Verb): Promise<string[]> {
  const label = verb === 'deploy' ? 'com.docker.stack.namespace=ks' : 'com.docker.compose.project=kp'
  const query = `filters=${encodeURIComponent(JSON.stringify({ label: [label] }))}`
  const found = await Promise.all(
    KINDS[verb].map(async (kind) => {
      // Volumes without a name have no label.
      const path = { containers: `/containers/json?all=1&${query}`, volumes: '/volumes' }[kind] ?? `/${kind}?${query}`
      const all = await call<Listed[] | { Volumes: Listed[] | null }>(h.socket, 'GET', path)
      return (Array.isArray(all) ? all : (all.Volumes ?? [])).map((x) => {
        const name = x.Names?.[0] ?? x.Spec?.Name ?? x.Name ?? ''
        return `${kind} ${/^[0-9a-f]{64}$/.test(name) ? 'unnamed' : name} ${x.State ?? ''}`.trimEnd()
      })
    }),
  )
  return found.flat().sort()
}

const CASES: Readonly<Record<Verb, Case>> = {
  up: {
    words: UP,
    before: DOWN,
    wanted: [
      ...['containers /kp-api-1 running', 'containers /kp-db-1 running', 'containers /kp-web-1 running'],
      ...['networks kp_back', 'networks kp_default', 'volumes kp_data', 'volumes unnamed'],
    ],
  },
  down: { words: DOWN, before: UP, wanted: [] },
  deploy: {
    words: ['stack', 'deploy', '-c', 'kills-stack.yaml', 'ks'],
    before: ['stack', 'rm', 'ks'],
    wanted: ['configs ks_text', 'networks ks_default', 'secrets ks_token', 'services ks_db', 'services ks_web'],
  },
}

/** Kills the daemon once the command has told `lines` lines of what it does, and lets the next call finish. */
export async function killAt(
  l: Lab,
  folder: ComposeFolder,
  moment: { readonly verb: Verb; readonly lines: number; readonly laterMs?: number },
): Promise<void> {
  const { verb, lines } = moment
  const { host } = folder
  const { words, before, wanted } = CASES[verb]
  const where = `${verb}, killed after ${lines} lines`
  const isThere = (await things(host, verb)).length > 0
  if (isThere !== (verb === 'down')) await folder.shoal(...before)
  const cut = folder.start(...words)
  await cut.told(lines)
  if (moment.laterMs) await clock.sleep(moment.laterMs)
  await l.killDaemon(host)
  // A deploy waits for the daemon, which continues it.
  if (verb !== 'deploy') await cut.end
  await l.startDaemon(host)
  const { stderr } = await cut.end
  if (verb === 'deploy')
    await until('the manager leads again', 60, async () => (await docker(host, ['node', 'ls'])).status === 0)
  const found = await things(host, verb)
  const shown = await folder.shoal(...(verb === 'deploy' ? ['stack', 'ls'] : ['compose', 'ls', '-a']))
  if (found.length > 0 && !/^k[ps]\s/m.test(shown)) throw new Error(`${where}: ls does not show ${found.join(', ')}`)
  await folder.shoal(...words)
  const now = await things(host, verb)
  if (now.join() !== wanted.join())
    throw new Error(`${where}: the next call left ${now.join(', ') || 'nothing'}. The first one said: ${stderr}`)
}

/** Writes the files that the commands read; they need a variable TOKEN. */
export function prepare(folder: ComposeFolder, image: string): void {
  folder.write('kills.yaml', project(image))
  folder.write('kills-stack.yaml', stack(image))
}

/** What the host's kernel and disk have of containers. Packet rules are left out: their sets keep addresses for a while, in any order. */
export const left = (h: LabHost): string[] => traces(h).filter((line) => !line.startsWith('rule '))
