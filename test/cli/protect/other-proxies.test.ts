// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Dockerfiles have such variables too
// What a project that comes from another proxy gets: the port of its Dockerfile, and a line about the proxy's labels.
import test from 'ava'
import { changedRoutes } from '../../../src/cli/deploy/domain-flags.js'
import { exposedPorts } from '../../../src/cli/protect/dockerfile-ports.js'
import { withImagePorts } from '../../../src/cli/protect/domain-ports.js'
import { translateProject } from '../../../src/compose/translate/index.js'
import { projectOf } from '../../compose/support.js'

test('the ports of a Dockerfile are those of its target stage and the stages below it', (t) => {
  const text = [
    'ARG PORT=3000',
    'FROM node AS Base',
    'ARG PORT',
    'ENV ADMIN 9000',
    'expose ${PORT} \\\r\n  53/udp',
    'FROM base AS dev',
    'EXPOSE $ADMIN/tcp ${DEBUG:-9229} $UNKNOWN',
    'FROM nginx AS other',
    'EXPOSE 80',
    'FROM --platform=linux/amd64 base',
    '# EXPOSE 1',
  ].join('\n')
  t.deepEqual(exposedPorts(text, { target: '', args: new Map() }), ['3000'])
  t.deepEqual(exposedPorts(text, { target: 'dev', args: new Map([['PORT', '4000']]) }), ['4000', '9000', '9229'])
  t.deepEqual(exposedPorts(text, { target: 'missing', args: new Map() }), [])
})

test("before the first build, a domain leads to the Dockerfile's port", async (t) => {
  const project = projectOf('services: { web: { build: { dockerfile_inline: "FROM ruby\\nEXPOSE 3000" } } }')
  const flags = ['web=a.test']
  const withPorts = await withImagePorts(null as never, { project, stack: { services: [] } as never }, flags)
  t.deepEqual(changedRoutes(withPorts, flags).get('web'), ['a.test:3000'])
})

test('the plan names the labels of a proxy that the project does not run', (t) => {
  const linesOf = (services: string): string[] =>
    translateProject(projectOf(`services: { ${services} }`)).lines.filter((line) => line.startsWith('Labels'))
  const web = 'web: { image: a, labels: { traefik.enable: "true" } }'
  t.deepEqual(
    linesOf(`${web}, api: { image: a, deploy: { labels: { caddy_0.encode: gzip, shoal.domain: a.test } } }`).sort(),
    [
      "Labels of api: those for Caddy do nothing unless another stack runs Caddy. For Shoal's gateway, set shoal.domain.* labels",
      `Labels of web: those for Traefik do nothing unless another stack runs Traefik. For Shoal's gateway, run "shoal protect --domain web=NAME"`,
    ],
  )
  t.deepEqual(linesOf(`${web}, proxy: { image: "traefik:v3" }`), [])
  t.deepEqual(linesOf('db: { image: a, labels: { traefik.enable: "false" } }'), [])
})
