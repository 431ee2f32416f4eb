// Seeded sequences of requests to the Engine API. A step is "VERB KIND", the fields of its body, and a name: see client.ts.
import { intBetween, seededRng } from '../../../src/common/index.js'
import { Choices } from '../choices.js'
import { type Step, step } from '../sequence.js'
import * as F from './fields.js'
import { CONTAINER, type Field, IMAGE, set } from './fields.js'
import { fromLines } from './json.js'

const NAMES = ['one', 'one', 'two']
const TAGS = ['app:1', 'app:stable', 'app', 'team/other:1', '$REGISTRY/app:1']
const FILTERS = ['', '', '{"label":["a"]}', '{"label":["a=1"]}', '{"name":["on"]}', '{"name":["ne"]}']
const DATA = set('Data', 'dmFsdWU=')
const NO_REPLICAS = { Replicated: { Replicas: 0 } }
const OTHER_MODES = [{ Global: {} }, { GlobalJob: {} }, { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 0 } }]

/** Reads an object, and sends it again: as it was sent, and as it was read. */
const repeated = (kind: string, name: string): Step[] =>
  ['inspect', 'repeat', 'write-back'].map((verb) => step(`${verb} ${kind}`, name))

class Generator extends Choices {
  sequence(): Step[] {
    const swarm = this.pick([
      () => this.#services(),
      () => this.#services(),
      () => this.#services(),
      () => this.#payloads(this.pick(['secret', 'config'])),
      () => this.#settings('swarm', F.SWARM_DEFAULTS, F.SWARM),
      () => (this.chance(0.4) ? this.#settings('node', F.NODE_DEFAULTS, F.NODE) : this.#runningService()),
    ])
    const others = this.pick([() => this.#networks(), () => this.#images(), () => this.#mounts()])
    return [...others(), ...swarm()]
  }

  #some(probability: number, fields: readonly Field[]): string[] {
    return fields.flatMap((field) => this.maybe(probability, field))
  }

  #actions(most: number, choices: readonly ((name: string) => Step[])[]): Step[] {
    return Array.from({ length: intBetween(this.rng, 2, most) }, () => this.pick(choices)(this.pick(NAMES))).flat()
  }

  #list(kind: string, filters = FILTERS): Step {
    const filter = this.pick(filters)
    return step(`list ${kind}`, filter && `?filters=${filter}`)
  }

  #mount(Type: keyof typeof F.MOUNTS, Target: string): object {
    const Source = this.pick<string>(F.MOUNTS[Type].sources)
    return { Type, Target, ...(Source && { Source }), ...fromLines(this.#some(0.3, F.MOUNTS[Type].options)) }
  }

  #usedNetwork(): Step {
    return step('create network', 'used', [set('Driver', 'overlay'), ...this.pick(F.subnets(210).slice(0, -1))])
  }

  #services(): Step[] {
    const mode = this.chance(0.8) ? NO_REPLICAS : this.pick(OTHER_MODES)
    const isJob = Object.keys(mode)[0]!.endsWith('Job')
    const hasReferences = this.chance(0.4)
    const write = (verb: string, name: string): Step[] => [
      step(`${verb} service`, name, [
        set(`${CONTAINER}Image`, IMAGE),
        set('Mode', mode),
        ...this.#some(0.2, [...F.SERVICE, ...(isJob ? [] : F.UPDATE_CONFIG)]),
        ...this.#some(0.5, [...F.ENDPOINT, ...(hasReferences ? F.REFERENCES : [])]),
        ...this.maybe(0.5, ['bind', 'volume', 'tmpfs'] as const).map((type) =>
          set(`${CONTAINER}Mounts`, [this.#mount(type, '/site')]),
        ),
        ...(mode === NO_REPLICAS ? [] : [set('TaskTemplate.Placement.Constraints', ['node.labels.absent==1'])]),
        ...this.maybe(0.15, F.INVALID_SERVICE),
      ]),
      // Any update runs a job again.
      ...(isJob || this.chance(0.5) ? [step('inspect service', name)] : repeated('service', name)),
    ]
    const used = [step('create secret', 'used', [DATA]), step('create config', 'used', [DATA]), this.#usedNetwork()]
    return [
      ...(hasReferences ? used : []),
      ...write('create', 'one'),
      ...this.#actions(4, [
        () => write('create', this.pick(['one', 'two', 'two'])),
        () => write('update', 'one'),
        (name) => write('update', name),
        (name) => [step('rollback service', name), step('inspect service', name)],
        (name) => [step('inspect service', `${name}?insertDefaults=true`)],
        () => [this.#list('service', [...FILTERS, '{"mode":["global"]}', '{}&status=true'])],
      ]),
      ...this.maybe(0.3, [step('remove service', 'one')]),
      ...(hasReferences ? ['secret', 'config', 'network'].map((kind) => step(`remove ${kind}`, 'used')) : []),
    ]
  }

  #runningService(): Step[] {
    // dockerd needs IPVS for a virtual IP.
    const network = [set('TaskTemplate.Networks', [{ Target: 'used' }]), set('EndpointSpec.Mode', 'dnsrr')]
    const options = [...this.#some(0.3, [...F.RUNNING_SERVICE, ...F.UPDATE_CONFIG]), ...network]
    return [
      this.#usedNetwork(),
      step('create service', 'one', [set(`${CONTAINER}Image`, IMAGE), ...options]),
      step('wait service', 'one'),
      step('inspect network', 'used'),
      ...repeated('service', 'one'),
    ]
  }

  #payloads(kind: string): Step[] {
    const write = (verb: string, name: string): Step[] => [
      step(`${verb} ${kind}`, name, [DATA, ...this.#some(0.5, F.PAYLOAD), ...this.maybe(0.2, F.INVALID_PAYLOAD)]),
      ...repeated(kind, name),
    ]
    return [
      ...write('create', 'one'),
      ...this.#actions(6, [
        (name) => write('create', name),
        (name) => write('update', name),
        (name) => [step(`remove ${kind}`, name)],
        () => [this.#list(kind, [...FILTERS, '{"names":["one"]}', '{"other":["1"]}'])],
      ]),
    ]
  }

  #settings(kind: string, defaults: readonly string[], fields: readonly Field[]): Step[] {
    return this.#actions(3, [
      () => [step(`update ${kind}`, '', [...defaults, ...this.#some(0.3, fields)]), ...repeated(kind, '')],
    ])
  }

  #networks(): Step[] {
    const create = (name: string): Step[] => [
      step('create network', name, [
        ...this.pick([
          [],
          [set('Driver', 'overlay')],
          [set('Driver', 'overlay')],
          this.pick([[set('ConfigOnly', true)], [set('Driver', 'bridge'), set('Scope', 'swarm')]]),
        ]),
        ...this.#some(0.3, F.NETWORK),
        ...this.pick(F.subnets(name === 'one' ? 211 : 212)),
        ...this.maybe(0.1, F.INVALID_NETWORK),
      ]),
      step('inspect network', name),
    ]
    return [
      ...create('one'),
      ...this.#actions(3, [
        () => create('two'),
        (name) => [step('repeat network', name)],
        (name) => [step('remove network', name)],
        () => [this.#list('network', [...FILTERS, '{"scope":["swarm"]}', '{"driver":["overlay"]}'])],
      ]),
    ]
  }

  #images(): Step[] {
    const tag = (name: string): Step[] => [step('tag image', `$image:${name}`, [set('repo', this.pick(TAGS))])]
    const reference = (name: string): string => (this.chance(0.5) ? `$image:${name}` : this.pick(TAGS))
    const remove = (name: string): Step[] => [step('remove image', reference(name) + this.pick(['', '', '?force=1']))]
    return [
      step('import image', 'one'),
      step('import image', 'two'),
      ...['one', 'one', 'two'].flatMap(tag),
      ...this.#actions(8, [
        tag,
        remove,
        remove,
        (name) => [step('repeat image', `$image:${name}`)],
        (name) => [step('inspect image', reference(name))],
        (name) => [step('create container', name, [set('Image', reference(name))])],
        () => [step('push image', '$REGISTRY/app?tag=1')],
        () => [step('prune image', `?filters={"label":["imported"],"dangling":["${this.chance(0.5)}"]}`)],
        () => [this.#list('image', ['{"reference":["app"]}', '{"reference":["*/*:1"]}', '{"dangling":["true"]}'])],
      ]),
      step('list image'),
    ]
  }

  #mounts(): Step[] {
    const volume = [step('create volume', 'one', this.#some(0.4, F.VOLUME)), step('repeat volume', 'one')]
    const container = (name: string): Step[] => [
      step('create container', name, [
        set('Image', 'base'),
        set('HostConfig.Mounts', [
          this.#mount(this.pick(['bind', 'bind', 'volume', 'volume', 'tmpfs', 'image']), this.pick(['/site', '/new/'])),
        ]),
        ...this.#some(0.3, F.SHORT_MOUNTS),
      ]),
      step('inspect container', name),
      step('start container', name),
    ]
    return [
      ...(this.chance(0.4) ? volume : []),
      ...container('one'),
      ...container('two'),
      step('inspect volume', 'one'),
    ]
  }
}

/** The sequence of a seed. */
export const generateRequests = (seed: number): Step[] => new Generator(seededRng(seed)).sequence()
