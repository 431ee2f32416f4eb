import { once } from 'node:events'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { until } from '../../support/until.js'
import type { Outcome } from '../compare.js'
import { type Step, step } from '../sequence.js'
import { answerLines, changesBetween } from './answers.js'
import { IMAGE, NODE_DEFAULTS, SWARM_DEFAULTS } from './fields.js'
import { fromLines } from './json.js'

/** The newest that both engines serve. */
const API_VERSION = '1.51'
const TIMEOUT_MS = 60_000
/** In an order in which their objects can be removed. */
const KINDS = ['service', 'container', 'secret', 'config', 'network', 'volume', 'image']
/** Those that have versions. */
const UPDATABLE = ['service', 'secret', 'config', 'swarm', 'node']

/** The fields that are read here, of any kind of object. */
interface Body {
  readonly ID?: string
  readonly Id?: string
  readonly Version?: { readonly Index: number }
  readonly Spec?: { readonly Name: string }
  readonly Status?: { readonly State: string }
  readonly DesiredState?: string
  readonly State?: { readonly Pid: number }
  readonly Mounts?: readonly { readonly Destination: string }[]
  readonly HostConfig?: Readonly<Record<string, unknown>>
  readonly status?: string
  readonly message?: string
}

interface Answer<T = Body> {
  readonly status: number
  readonly body: T
}

interface Target {
  readonly kind: string
  readonly name: string
  /** Empty, or with its question mark. */
  readonly query: string
}

const isOk = ({ status }: Answer<unknown>): boolean => status < 400
const jsonSuffix = (kind: string): string => (kind === 'image' || kind === 'container' ? '/json' : '')

/** Runs the steps of one sequence on a manager. */
export class SequenceClient {
  readonly #variables: Map<string, string>
  /** The last step that has succeeded in writing an object, by its path. */
  readonly #written = new Map<string, Step>()
  readonly #created: Target[] = []

  /** `variables` has $NODE, $DIR and $REGISTRY. */
  constructor(
    private readonly socket: string,
    variables: Readonly<Record<string, string>>,
  ) {
    this.#variables = new Map(Object.entries(variables))
  }

  async run(given: Step): Promise<Outcome> {
    const { verb, target } = this.#parse(given)
    if (verb === 'repeat' || verb === 'write-back') return this.#sendAgain(verb, target)
    const answer = await this.#perform(given)
    if (isOk(answer) && ['create', 'update', 'tag'].includes(verb)) this.#written.set(this.#path(target), given)
    if (isOk(answer) && verb === 'rollback') this.#written.delete(this.#path(target))
    return this.#outcome(answer)
  }

  /** Removes what the steps have created, and restores the settings. */
  async reset(): Promise<void> {
    for (const target of KINDS.flatMap((kind) => this.#created.filter((t) => t.kind === kind)))
      await until(`${target.kind} ${target.name} is removed`, async () => {
        const answer = await this.#send('DELETE', `${this.#path(target)}?force=1&v=1`)
        return isOk(answer) || answer.status === 404
      })
    for (const [kind, defaults] of Object.entries({ swarm: SWARM_DEFAULTS, node: NODE_DEFAULTS }))
      if (this.#written.has(this.#path({ kind, name: '' }))) await this.#perform(step(`update ${kind}`, '', defaults))
  }

  #parse({ command, options, operands }: Step): { verb: string; target: Target; body: Record<string, unknown> } {
    const expand = (text: string): string =>
      text.replace(/\$([A-Z]+|[a-z]+:\w+)/g, (name) => this.#variables.get(name) ?? 'absent')
    const [verb = '', kind = ''] = command.split(' ')
    const [name = '', query] = expand(operands).split('?')
    return { verb, target: { kind, name, query: query ? `?${query}` : '' }, body: fromLines(options.map(expand)) }
  }

  #path({ kind, name }: Omit<Target, 'query'>): string {
    return kind === 'swarm' ? '/swarm' : `/${kind}s/${kind === 'node' ? this.#variables.get('$NODE') : name}`
  }

  #outcome(answer: Answer<unknown>): Outcome {
    const status = `status=${answer.status}`
    if (!isOk(answer)) return { status: 1, lines: [status], message: (answer.body as Body).message ?? '' }
    return { status: 0, lines: [status, ...answerLines(answer.body, this.#variables)], message: '' }
  }

  async #perform(given: Step): Promise<Answer<unknown>> {
    const { verb, target, body } = this.#parse(given)
    const { kind, name, query } = target
    const path = this.#path(target)
    switch (verb) {
      case 'create':
        return this.#create(target, body)
      case 'update':
        return this.#update(target, () => ({ Name: name, ...body }))
      case 'rollback':
        return this.#update(target, (present) => present.Spec, '&rollback=previous')
      case 'inspect':
        return kind === 'container' ? this.#configuredMounts(target) : this.#inspect(target)
      case 'list':
        return this.#list(target)
      case 'remove':
        return this.#send('DELETE', path + query)
      case 'prune':
        return this.#send('POST', `/${kind}s/prune${query}`)
      case 'import':
        return this.#import(target)
      case 'tag':
        return this.#send('POST', `${path}/tag?repo=${body.repo}`)
      case 'push':
        return { ...(await this.#send('POST', `${path}/push${query}`)), body: {} }
      case 'start':
        return this.#start(target)
      case 'wait':
        return isOk(await this.#inspect(target)) ? this.#waitForTask(name, 'running') : this.#inspect(target)
      default:
        throw new Error(`unknown step: ${given.command}`)
    }
  }

  /** Sends the last request again, or the specification as it is shown. Neither may fail or change anything. */
  async #sendAgain(verb: 'repeat' | 'write-back', target: Target): Promise<Outcome> {
    const { kind, name } = target
    const last = this.#written.get(this.#path(target))
    if (!last || !isOk(await this.#inspect(target))) return { status: 1, lines: [], message: 'nothing to send again' }
    // The tag may have been removed since.
    if (kind === 'image') await this.#perform(last)
    const state = async (): Promise<object> => ({
      object: (await this.#inspect(target)).body,
      tasks: kind === 'service' && (await this.#tasks(name)).map((t) => `${t.ID} ${t.DesiredState}`).sort(),
      unlockKey: kind === 'swarm' && (await this.#send('GET', '/swarm/unlockkey')).body,
    })
    const before = await state()
    const answer =
      verb === 'write-back'
        ? await this.#update(target, (present) => present.Spec)
        : await this.#perform(UPDATABLE.includes(kind) ? { ...last, command: `update ${kind}` } : last)
    const outcome = this.#outcome(answer)
    // Networks have no update. Clients take the conflict to mean that theirs exists.
    const isAccepted = kind === 'network' ? answer.status === 409 : isOk(answer)
    const changes = changesBetween(before, await state())
    if (isAccepted) return { ...outcome, status: 0, violations: changes }
    return { ...outcome, violations: [`answered ${answer.status} ${outcome.message}`, ...changes] }
  }

  #inspect(target: Target): Promise<Answer> {
    return this.#send('GET', this.#path(target) + jsonSuffix(target.kind) + target.query)
  }

  /** The objects of this sequence, by id. */
  async #list({ kind, query }: Target): Promise<Answer<unknown>> {
    const answer = await this.#send<Body[]>('GET', `/${kind}s${jsonSuffix(kind)}${query}`)
    if (!isOk(answer)) return answer
    const entries = answer.body.map((object) => [object.ID ?? object.Id, object] as const)
    return { ...answer, body: Object.fromEntries(entries.filter(([id]) => this.#created.some((t) => t.name === id))) }
  }

  async #create(target: Target, body: Record<string, unknown>): Promise<Answer> {
    const { kind, name } = target
    const HostConfig = { NetworkMode: 'none', ...(body.HostConfig as object) }
    const answer = await (kind === 'container'
      ? this.#send('POST', `/containers/create?name=${name}`, { ...body, HostConfig })
      : this.#send('POST', `/${kind}s/create`, { Name: name, ...body }))
    if (!isOk(answer)) return answer
    this.#remember(target, answer.body.ID ?? answer.body.Id)
    if (kind === 'service' || kind === 'network') await this.#waitForManager()
    return answer
  }

  async #import(target: Target): Promise<Answer> {
    const changes = `changes=CMD ["true"]&changes=LABEL imported=${target.name}`
    const answer = await this.#send('POST', `/images/create?fromSrc=-&${changes}`, Buffer.alloc(1024))
    this.#remember(target, answer.body.status)
    return answer
  }

  #remember(target: Target, id: string | undefined): void {
    this.#created.push({ ...target, name: id ?? target.name })
    if (id) this.#variables.set(`$${target.kind}:${target.name}`, id)
  }

  async #update(target: Target, specOf: (present: Body) => object | undefined, query = ''): Promise<Answer> {
    const answer = await until('an update has the present version', async () => {
      const present = await this.#inspect(target)
      if (!isOk(present)) return present
      const path = `${this.#path(target)}/update?version=${present.body.Version!.Index}${query}`
      const answer = await this.#send('POST', path, specOf(present.body))
      return answer.body?.message?.includes('out of sequence') ? null : answer
    })
    if (isOk(answer) && target.kind === 'service') await this.#waitForManager()
    return answer
  }

  /** The orchestrator and the allocator handle changes in order: once a new task is pending, they have seen all earlier ones. */
  async #waitForManager(): Promise<void> {
    const TaskTemplate = { ContainerSpec: { Image: IMAGE }, Placement: { Constraints: ['node.labels.absent==1'] } }
    const { body } = await this.#send('POST', '/services/create', { TaskTemplate })
    await this.#waitForTask(body.ID!, 'pending')
    await this.#send('DELETE', `/services/${body.ID}`)
  }

  async #tasks(service: string): Promise<Body[]> {
    return (await this.#send<Body[]>('GET', `/tasks?filters={"service":["${service}"]}`)).body
  }

  async #waitForTask(service: string, state: string): Promise<Answer> {
    const body = await until(`a task of ${service} is ${state}`, async () =>
      (await this.#tasks(service)).find((task) => [state, 'failed', 'rejected'].includes(task.Status!.State)),
    )
    return { status: 200, body }
  }

  async #configuredMounts(target: Target): Promise<Answer<unknown>> {
    const answer = await this.#inspect(target)
    if (!isOk(answer)) return answer
    const { Mounts, Binds, Tmpfs } = answer.body.HostConfig!
    const byTarget = Object.fromEntries(answer.body.Mounts!.map((mount) => [mount.Destination, mount]))
    return { ...answer, body: { HostConfig: { Mounts, Binds, Tmpfs }, Mounts: byTarget } }
  }

  async #start(target: Target): Promise<Answer<unknown>> {
    const answer = await this.#send('POST', `${this.#path(target)}/start`)
    return isOk(answer) ? { ...answer, body: mountsOf((await this.#inspect(target)).body.State!.Pid) } : answer
  }

  /** Of a stream of messages, it returns the last. */
  async #send<T = Body>(method: string, path: string, body?: object): Promise<Answer<T>> {
    const isArchive = body instanceof Buffer
    const sent = request({
      socketPath: this.socket,
      method,
      path: encodeURI(`/v${API_VERSION}${path}`),
      headers: { 'Content-Type': isArchive ? 'application/x-tar' : 'application/json', 'X-Registry-Auth': 'e30=' },
      signal: AbortSignal.timeout(TIMEOUT_MS),
    }).end(isArchive ? body : JSON.stringify(body))
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const last = (await text(response)).trim().split('\n').at(-1)
    return { status: response.statusCode!, body: JSON.parse(last || 'null') }
  }
}

/** The mounts that a process has at the targets of sequences, as the kernel shows them. */
function mountsOf(pid: number): object {
  const mounts = readFileSync(`/proc/${pid}/mountinfo`, 'utf8').matchAll(
    /^(?:\S+ ){4}(\/(?:site|new|app|tmp)\S*) (\S+) (.*?)- (\S+) \S+ (\S+)$/gm,
  )
  return Object.fromEntries(
    [...mounts].map(([, target, flags, propagation, type, options]) => {
      const path = `/proc/${pid}/root${target}`
      const { mode, uid, gid } = statSync(path)
      const mount = {
        flags,
        propagation: propagation!.replace(/:\d+/g, '').trim(),
        tmpfs: type === 'tmpfs' && options,
        root: `${mode.toString(8)} ${uid}:${gid}`,
        files: readdirSync(path).sort().join(),
      }
      return [target, mount]
    }),
  )
}
