// Which services the command lets the leader update start-first.
import test from 'ava'
import { withStartFirst } from '../../../src/cli/deploy/start-first.js'
import { projectOf } from '../../compose/support.js'

function mayStartFirst(settings: string): boolean | undefined {
  const project = projectOf(`services: { web: { image: a, ${settings} } }\nvolumes: { data: {} }`)
  const Services = [{ Name: 'web', Service: `${project.name}_web`, DependsOn: [] }]
  return withStartFirst({ Services }, project).Services![0]!.MayStartFirst
}

test('a service may start first, unless it has data, something that a node has once, or an order of its own', (t) => {
  for (const settings of ['', "ports: ['8080:80']", "volumes: ['data:/v:ro']", 'tmpfs: [/tmp]'])
    t.true(mayStartFirst(settings), settings)
  for (const settings of [
    "volumes: ['data:/v']",
    "volumes: ['/srv:/v']",
    "ports: ['127.0.0.1:8080:80']",
    "ports: [{ target: 80, published: '8080', mode: host }]",
    'network_mode: host',
    'deploy: { placement: { max_replicas_per_node: 1 } }',
    'deploy: { update_config: { order: stop-first } }',
  ])
    t.false(mayStartFirst(settings), settings)
})
