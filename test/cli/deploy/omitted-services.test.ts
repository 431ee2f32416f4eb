// The services of a Compose project that `--copy-of` leaves out. test/manager/deploys/rehearsals/safety-cases.test.ts has the shared rules.
import test from 'ava'
import { omittedOfProject } from '../../../src/cli/deploy/omitted-services.js'
import { sealedProject, sealLines } from '../../../src/cli/deploy/sealed-project.js'
import { projectOf } from '../../compose/support.js'

const SOCKET = '/var/run/docker.sock:/s'
const projectWith = (agent: string, web = '') =>
  projectOf(`
services:
  db: { image: a, volumes: ['data:/data'] }
  agent: { image: a, ${agent} }
  web: { image: a, ${web} }
volumes: { data: , media: { external: true }, cache: { labels: { shoal.home: none } } }
x-shoal: { import_paths: [/srv/imported] }`)

test('each setting that cannot be sealed leaves a service out, unless that writes data', (t) => {
  for (const [agent, expected, web] of [
    ["volumes: ['/etc/localtime:/l', './conf:/c:ro', '/srv/imported/a:/a:ro']", /^$/],
    [
      `volumes: ['${SOCKET}', 'data:/d:ro', 'cache:/c', './conf:/conf:ro']`,
      /^agent,mounts \/var\/run\/docker.sock of its node$/,
    ],
    ["volumes: ['media:/m:ro']", /^agent,mounts the volume media/],
    ['network_mode: host', /^agent,uses its node's network/],
    ['privileged: true', /privileged/],
    ['post_start: [{ command: a, privileged: true }]', /a privileged hook/],
    ['devices: [/dev/fuse]', /devices/],
    ["device_cgroup_rules: ['b *:* r']", /device_cgroup_rules/],
    ['pid: host', /pid: host/],
    ['ipc: host', /ipc: host/],
    ["pid: 'service:db', ipc: 'service:db'", /^$/],
    ['runtime: other', /runtime: other/],
    ["security_opt: ['systempaths=unconfined']", /systempaths/],
    ['cap_add: [CHOWN, SYS_ADMIN]', /SYS_ADMIN/],
    ...['data:/d', 'media:/m', './uploads:/u', '/srv/uploads:/u', '/anonymous'].map(
      (mount) => [`volumes: ['${SOCKET}', '${mount}']`, /^$/] as const,
    ),
    ['privileged: true, volumes_from: [db]', /^$/],
    ['privileged: true, environment: { DB_HOST: db }', /^$/],
    ['privileged: true', /^agent,.*,web,shares a namespace/, "network_mode: 'service:agent'"],
    ['privileged: true', /^agent,.*,web,shares a namespace or the mounts/, 'volumes_from: [agent]'],
    ['privileged: true', /^$/, "network_mode: 'service:agent', volumes: ['data:/d']"],
  ] as const)
    t.regex([...omittedOfProject(projectWith(agent, web))].join(), expected, agent)
  t.is(omittedOfProject(projectWith('privileged: true'), new Map([['agent', ['/var/lib/data']]])).size, 0)
})

test('the copy names the service, and the others wait for its dependencies instead', (t) => {
  const project = projectWith(`volumes: ['${SOCKET}'], depends_on: [db], ports: ['80:80']`, 'links: [agent]')
  const [copy, omitted] = [{ Source: 'shop', IsOpen: false, Domains: {} }, omittedOfProject(project)]
  const { services } = sealedProject(project, copy, omitted)
  t.deepEqual(Object.keys(services).sort(), ['db', 'web'])
  t.deepEqual([Object.keys(services.web!.depends_on!), services.web!.links], [['db'], []])
  t.deepEqual(sealLines(project, copy, omitted).slice(1), [
    '  Without the service agent, since it mounts /var/run/docker.sock of its node',
  ])
})
