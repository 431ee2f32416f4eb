// Small swarms of three nodes that mix kinds of volumes, slots, constraints, availabilities and jobs.
import { intBetween, seededRng } from '../../src/common/rng.js'

export interface GeneratedService {
  readonly name: string
  readonly kind: string
  /** For `docker service create`. A mount at /data gets the marker files. */
  readonly flags: string
  /** The flags of further updates, each after the one before has converged. */
  readonly updates: readonly string[]
  /** Whether it adds a line to /data/runs and exits. */
  readonly runsOnce: boolean
}

export interface GeneratedSwarm {
  readonly services: readonly GeneratedService[]
  readonly historyLimit: number
  /** Before the services are created. */
  readonly drained: string | null
  /** When their tasks run. */
  readonly paused: string | null
}

/** Each host has a directory of each service's name in it. */
export const BIND_ROOT = '/var/lib/binds'
const SERVICES = 4

export function generateSwarm(seed: number): GeneratedSwarm {
  const rng = seededRng(seed)
  const pick = <T>(...values: T[]): T => values[intBetween(rng, 0, values.length - 1)]!
  const drained = pick(null, null, null, 'h1', 'h3')
  const nodes = ['h1', 'h2', 'h3'].filter((node) => node !== drained)
  const on = (node: string): string => `--constraint ${pick('node.hostname', 'engine.labels.rack')}==${node}`
  const volume = (name: string): string => `--mount src=${name},dst=/data`
  const bind = (name: string): string => `--mount type=bind,src=${BIND_ROOT}/${name}${pick('', '/')},dst=/data`
  const local = (name: string): string =>
    pick(
      volume(name),
      volume(`${name}-{{.Node.Hostname}}`),
      bind(name),
      `${volume(name)},volume-opt=type=none,volume-opt=o=bind,volume-opt=device=${BIND_ROOT}/${name}`,
    )
  const ofSlots = (name: string): string => pick(volume(name), volume(`${name}-{{.Task.Slot}}`), local(name))
  const restart = (): string => `--restart-condition ${pick('any', 'any', 'on-failure', 'none')}`
  const kinds: Record<string, (name: string) => Partial<GeneratedService>[]> = {
    single: (name) => [{ flags: `${pick(volume(name), local(name))} ${pick('', on(pick(...nodes)))} ${restart()}` }],
    replicas: (name) => [{ flags: `${ofSlots(name)} --replicas ${pick(2, 3, 4)} ${restart()}` }],
    // With a drained node, one stays pending.
    spread: (name) => [{ flags: `${ofSlots(name)} --replicas 3 --replicas-max-per-node 1` }],
    // Leaves the slots 1 and 3.
    gap: (name) => {
      const constraint = `node.hostname==${pick(...nodes)}`
      const updates = [`--constraint-rm ${constraint} --replicas 3`, '--replicas 2']
      return [{ flags: `${ofSlots(name)} --replicas 2 --constraint ${constraint}`, updates }]
    },
    shards: (name) =>
      nodes.slice(-2).map((node) => ({ name: `${name}-${node}`, flags: `${volume(name)} ${on(node)}` })),
    global: (name) => [{ flags: `--mode global ${local(name)}` }],
    anonymous: () => [{ flags: '--mount dst=/data' }],
    // The mounts of Portainer's agent.
    agent: () => {
      const mounts = ['/var/run/docker.sock', '/var/lib/docker/volumes'].map(
        (p) => `--mount type=bind,src=${p},dst=${p}`,
      )
      return [{ flags: `--mode global ${on(pick(...nodes))} ${mounts.join(' ')}` }]
    },
    job: (name) => [{ flags: `--mode replicated-job ${bind(name)}`, runsOnce: true }],
    cron: (name) => [{ flags: `--restart-condition none ${bind(name)}`, updates: ['--force'], runsOnce: true }],
  }
  const left = Object.keys(kinds)
  const services = Array.from({ length: SERVICES }).flatMap(() => {
    const kind = left.splice(intBetween(rng, 0, left.length - 1), 1)[0]!
    const name = `${kind}${seed}`
    return kinds[kind]!(name).map((own) => ({ name, kind, flags: '', updates: [], runsOnce: false, ...own }))
  })
  return { services, historyLimit: pick(1, 5), drained, paused: pick(null, pick(...nodes)) }
}
