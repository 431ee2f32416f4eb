// Every key of the Compose specification changes what `shoal deploy` submits, or is refused with its line and a remedy.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { parse, stringify } from 'yaml'
import { serviceSpecFrom } from '../../../src/api/convert/service.js'
import { requestedServices } from '../../../src/cli/stack/deployment.js'
import { networkBody } from '../../../src/compose/executor/engine.js'
import { SERVICE_FIELDS } from '../../../src/compose/model.js'
import { planStack } from '../../../src/compose/stack/index.js'
import { translateProject } from '../../../src/compose/translate/index.js'
import { projectOf } from '../support.js'

const KEYS: Record<string, unknown> = parse(readFileSync('test/compose/translate/spec-keys.yaml', 'utf8'))

/** Keys that are applied before or after the translation, with the test that covers them. */
const APPLIED_ELSEWHERE: readonly [RegExp, string][] = [
  [/^include$|\.(extends|env_file|label_file)$/, 'compose/normal-form.test.ts'],
  [/\.(build|pull_policy|pull_refresh_after)$/, 'cli/deploy/images.test.ts'],
  [/depends_on\.\*\.restart$|\.per_replica$/, 'translate.test.ts'],
]
/** Keys that change nothing in the result of `compose up --detach` either, or nothing among overlay networks. */
const NO_EFFECT = /^version$|\.(attach|develop|app_protocol|selinux|priority|gw_priority)$|ports\.0\.name$/
const REFUSED =
  /models\.|\.provider\.|blkio_config\.\w*device|\.(cpu_count|cpu_percent|cpu_rt_\w+|mac_address|link_local_ips|storage_opt|use_api_socket|0\.options)$|^networks\.\*\.driver$/

/** The other keys that a key needs, by the end of its parent's path. */
const CONTEXTS: Readonly<Record<string, object>> = {
  'reservations.devices.0': { capabilities: ['gpu'] },
  '*.devices.0': { source: '/dev/a' },
  'gpus.0': {},
  discrete_resource_spec: { kind: 'k', value: 1 },
  'depends_on.*': { condition: 'service_started' },
  'ports.0': { target: 80 },
  'post_start.0': { command: ['a'] },
  'pre_stop.0': { command: ['a'] },
  'pre_start.0': { command: ['a'] },
  'secrets.0': { source: 'a' },
  'configs.0': { source: 'a' },
  'ulimits.*': { soft: 1, hard: 3 },
  'volumes.0': { type: 'volume', source: 'a', target: '/a' },
  'volumes.0.bind': {},
}

type Tree = Record<string, unknown>

/** A project in which the key's parent exists, with the key itself if it has a value. */
function fileWith(path: string, value?: unknown): string {
  const network = { enable_ipv6: true, ipam: { config: [{ subnet: '10.9.0.0/24' }, { subnet: 'fd00::/64' }] } }
  const hasSource = value !== undefined && /^(secrets|configs)\.\*\.(content|environment|external)/.test(path)
  const files = (section: string): Tree => ({
    a: hasSource && path.startsWith(section) ? {} : { file: 'a' },
    other: { file: 'b' },
  })
  const file: Tree = {
    services: {
      a: { image: 'a', networks: { a: {} } },
      b: { image: 'b', volumes: [{ type: 'volume', source: 'a', target: '/b' }], secrets: ['a'], configs: ['a'] },
    },
    networks: { a: /address$|ipam\./.test(path) ? network : {} },
    volumes: { a: {}, other: {} },
    secrets: files('secrets'),
    configs: files('configs'),
  }
  const parts = path.split('.')
  let parent = file
  for (const [index, part] of parts.slice(0, -1).entries()) {
    const key = part === '*' ? (parts[index - 1] === 'depends_on' ? 'b' : 'a') : part
    const prefix = parts.slice(0, index + 1).join('.')
    const context = Object.entries(CONTEXTS).find(([end]) => prefix.endsWith(end))?.[1]
    if (part === 'external' && value === undefined) break
    if (/volumes\.0\.(bind|tmpfs|image)$/.test(prefix)) parent.type = part
    parent[key] ??= parts[index + 1] === '0' ? [] : { ...context }
    parent = parent[key] as Tree
  }
  if (path.endsWith('network_mode')) delete parent.networks
  if (value !== undefined) parent[parts.at(-1)!] = value
  return stringify(file)
}

/** What the managers get for a file. */
function submitted(file: string): unknown {
  const { project } = translateProject(projectOf(file))
  const plan = planStack(project, { services: [], networks: [], tasks: [] }, (_, key) => ({ id: key, name: key }))
  const services = JSON.parse(JSON.stringify(requestedServices(plan.services, project))) as { Spec: object }[]
  return [
    services.map((service) => ({ ...service, Spec: serviceSpecFrom(service.Spec, '') })),
    JSON.stringify([plan.networks.map((key) => networkBody(project.networks[key]!)), project.secrets, project.configs]),
  ]
}

test('the list has every key of a service that the loader accepts', (t) => {
  const listed = new Set(Object.keys(KEYS).map((path) => path.split('.')[2]))
  t.deepEqual(
    Object.keys(SERVICE_FIELDS).filter((key) => !listed.has(key)),
    [],
  )
})

test('each key is honoured, or refused with its line and a remedy', (t) => {
  const outcomeOf = (path: string, value: unknown): string => {
    try {
      const [after, before] = [fileWith(path, value), fileWith(path)].map((file) => JSON.stringify(submitted(file)))
      return after === before ? 'no effect' : 'honoured'
    } catch (error) {
      const { message } = error as Error
      return /compose\.yaml:\d+.*: (use|remove|create|give|run) /.test(message) ? 'refused' : message
    }
  }
  const wrong = Object.entries(KEYS).flatMap(([path, value]) => {
    if (APPLIED_ELSEWHERE.some(([keys]) => keys.test(path))) return []
    const expected = REFUSED.test(path) ? 'refused' : NO_EFFECT.test(path) ? 'no effect' : 'honoured'
    const outcome = outcomeOf(path, value)
    return outcome === expected ? [] : `${path}: ${outcome}`
  })
  t.deepEqual(wrong, [])
})
