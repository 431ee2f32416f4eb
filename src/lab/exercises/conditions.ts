// The conditions of a check. Each is read from the file, and becomes a function of the lab's state.
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import { printable } from '../../common/printable.js'
import { isMapping } from '../../compose/index.js'
import { checkEndpoints, directions } from '../faults.js'
import type { Value } from '../file.js'
import type { HostSpec } from '../plan.js'
import { impairmentTexts, parseImpairment } from '../values.js'
import {
  CONFIG_RULES,
  type Context,
  NODE_RULES,
  nodeInState,
  type Rule,
  type RuleReaders,
  readInspect,
  runningTasks,
  SERVICE_RULES,
  SWARM_RULES,
  serviceRuns,
} from './rules.js'
import { HOST_STATES, hostText, type LabState, type SwarmState } from './state.js'
import { firstMissing, readStep } from './timeline.js'
import { oneOf, requireTrue, verbatim } from './values.js'

const OUTPUT_LENGTH_MAX = 200

type Result = string | false | Promise<string | false>
/** Says what is missing, or returns false. */
export type Condition = (state: LabState) => Result
type Reader = (value: Value, hosts: readonly HostSpec[]) => Condition[]

/** A condition that needs a leader. */
const ofSwarm =
  (condition: (context: Context) => Result): Condition =>
  ({ swarm, ...state }) =>
    typeof swarm === 'string' ? swarm : condition({ ...state, swarm })

/** Reads the rules for one object. The first that is broken is reported. */
function readRules<T>(
  value: Value,
  readers: RuleReaders<T>,
  defaults: Readonly<Record<string, Rule<T>>> = {},
): Rule<T> {
  const given = Object.entries(value.fields(Object.keys(readers)))
  const rules = [
    ...given.map(([key, item]) => readers[key]!(item!)),
    ...Object.entries(defaults).flatMap(([key, rule]) => (given.some(([other]) => other === key) ? [] : rule)),
  ]
  return (...args) => rules.reduce<string | false>((problem, rule) => problem || rule(...args), false)
}

/** For a mapping from names of objects that have to exist to their rules. */
const named =
  <T>(
    kind: string,
    find: (swarm: SwarmState, name: string) => T | undefined,
    readers: RuleReaders<T>,
    defaults?: Readonly<Record<string, Rule<T>>>,
  ): Reader =>
  (value) =>
    value.entries().map(([name, item]) => {
      const rule = readRules(item, readers, defaults)
      return ofSwarm((context) => {
        const object = find(context.swarm, name)
        return object ? rule(object, name, context) : `the swarm has no ${kind} ${name}`
      })
    })

const bySpecName = <T extends { readonly Spec: { readonly Name?: string } }>(
  all: readonly T[],
  name: string,
): T | undefined => all.find(({ Spec }) => Spec.Name === name)

const findService = ({ services }: SwarmState, name: string): ServiceJson | undefined => bySpecName(services, name)

/** A host that has joined again has two nodes, of which the newer one counts. */
const findNode = ({ nodes }: SwarmState, name: string): NodeJson | undefined =>
  nodes
    .filter((node) => node.Description.Hostname === name)
    .sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))[0]

const readSwarm: Reader = (value) => {
  if (value.entries().length === 0) return []
  const rule = readRules(value, SWARM_RULES)
  return [ofSwarm((context) => rule(context.swarm.cluster, 'the swarm', context))]
}

const readHosts: Reader = (value, hosts) =>
  value.entries().map(([name, item]) => {
    if (!hosts.some((host) => host.name === name))
      item.at.fail(`the lab has no host "${name}": use ${hosts.map((host) => host.name).join(', ')}`)
    const wanted = oneOf(item, HOST_STATES)
    return (state) => {
      const host = state.hosts.find((h) => h.name === name)
      return host ? host.state !== wanted && `${hostText(host)}, not ${wanted}` : `the lab has no host ${name}`
    }
  })

const readLinks: Reader = (value, hosts) =>
  value.list().map((item) => {
    const { between, partition, rate } = item.fields(['between', 'partition', 'rate'])
    const [from, to, ...more] = (between?.list() ?? []).map((group) => verbatim(group).split(','))
    if (!between || !from || !to || more.length > 0)
      return (between ?? item).at.fail('a link needs two hosts or sites, such as "between: [a, b]"')
    between.check(() => checkEndpoints({ from, to }, hosts))
    if (Boolean(partition) === Boolean(rate)) item.at.fail('give either "partition: true" or "rate: RATE"')
    if (partition) requireTrue(partition)
    const limit = rate?.parse((text) => parseImpairment({ rate: text }))
    if (limit?.bitsPerSecond === 0) rate!.at.fail('0 is no limit: use a rate such as 1mbit')
    const pairs = directions([{ from, to, oneWay: false, impairment: null }], hosts)
    return ({ faults }) => {
      for (const pair of pairs) {
        const fault = faults.find((f) => f.from === pair.from && f.to === pair.to)
        const route = `from ${pair.from} to ${pair.to}`
        if (!limit && !fault?.isPartitioned) return `packets still pass ${route}`
        if (!limit) continue
        if (fault?.isPartitioned) return `nothing passes ${route}`
        if (!fault?.bitsPerSecond) return `the rate ${route} is not limited`
        if (fault.bitsPerSecond > limit.bitsPerSecond!)
          return `the rate ${route} is ${impairmentTexts(fault).rate}, more than ${impairmentTexts(limit).rate}`
      }
      return false
    }
  })

const readHealed: Reader = (value) => {
  requireTrue(value)
  return [({ faults: [f] }) => f !== undefined && `the network still has a fault between ${f.from} and ${f.to}`]
}

const readExec: Reader = (value) =>
  value.entries().map(([name, item]) => {
    const { run, missing } = isMapping(item.tree) ? item.fields(['run', 'missing']) : { run: item, missing: undefined }
    const command = verbatim(run ?? item.at.fail('"run" is missing: give the shell command'))
    const ownText = missing && verbatim(missing)
    return ofSwarm(async (context) => {
      const service = findService(context.swarm, name)
      if (!service) return `the swarm has no service ${name}`
      const tasks = runningTasks(service, context)
      const running = tasks.find(({ host }) => context.hosts.some((h) => h.name === host && h.state === 'up'))
      if (!running) return `${name} has no running task`
      const { status, output } = await context
        .exec(running.host, running.task.Status.ContainerStatus?.ContainerID ?? '', command)
        .catch((e: Error) => ({ status: 1, output: e.message }))
      const lastLine = printable(output.trim().split('\n').at(-1)!, OUTPUT_LENGTH_MAX)
      return status !== 0 && (ownText ?? `in a task of ${name}, this fails: ${command}${lastLine && ` (${lastLine})`}`)
    })
  })

const readTimeline: Reader = (value) => {
  const steps = value.list().map(readStep)
  return steps.length > 0 ? [ofSwarm((context) => firstMissing(steps, context))] : []
}

const READERS = {
  hosts: readHosts,
  links: readLinks,
  healed: readHealed,
  swarm: readSwarm,
  nodes: named('node', findNode, NODE_RULES, { state: nodeInState('ready') }),
  services: named('service', findService, SERVICE_RULES, { runs: serviceRuns }),
  networks: named<object>('network', ({ networks }, name) => networks.find(({ Name }) => Name === name), {
    inspect: readInspect,
  }),
  secrets: named<object>('secret', ({ secrets }, name) => bySpecName(secrets, name), { inspect: readInspect }),
  configs: named('config', ({ configs }, name) => bySpecName(configs, name), CONFIG_RULES),
  exec: readExec,
  timeline: readTimeline,
} satisfies Record<string, Reader>

type Key = keyof typeof READERS
export const CONDITION_KEYS = Object.keys(READERS) as Key[]

/** Reads conditions, in the order of the file. @throws invalid, with line and path */
export const readConditions = (fields: Partial<Record<Key, Value>>, hosts: readonly HostSpec[]): Condition[] =>
  Object.entries(fields).flatMap(([key, value]) => {
    const conditions = READERS[key as Key](value, hosts)
    return conditions.length > 0 ? conditions : value.at.fail('this is empty and checks nothing: fill it, or remove it')
  })
