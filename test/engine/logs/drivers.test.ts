// Options of log drivers, tags, and how the shim is configured.
import test from 'ava'
import type { Container } from '../../../src/engine/container/container.js'
import { checkLogDriver, shimLog } from '../../../src/engine/logs/drivers.js'
import { expandTag } from '../../../src/engine/logs/tag.js'

const container = (type: string, options: Record<string, string>): Container =>
  ({
    logPath: '/log',
    record: {
      id: 'abcdef'.repeat(10) + 'abcd',
      name: 'web.1',
      image: `sha256:${'12'.repeat(32)}`,
      imageReference: 'nginx:1',
      path: 'nginx',
      args: ['-g'],
      createdMs: 0,
      config: { Labels: { 'com.docker.swarm.service.name': 'web' }, Env: ['A=b'] },
      hostConfig: { LogConfig: { Type: type, Config: options } },
    },
  }) as unknown as Container

test("a log tag is a Go template over the container's description", (t) => {
  for (const [tag, expected] of [
    ['{{index .ContainerLabels "com.docker.swarm.service.name"}}', 'web'],
    ['{{index .ContainerLabels "none"}}|', '|'],
    ['{{.ContainerName}} {{.Name}}', '/web.1 web.1'],
    ['{{printf "%.4s" .ID}}', 'abcd'],
    ['{{with .Name}}{{.}}{{end}}', 'web.1'],
    ['{{ with split .ImageName ":" }}{{join . "_"}}{{end}}-{{.ID}}', 'nginx_1-abcdefabcdef'],
    ['{{range .ContainerEnv}}{{.}}{{end}}/{{.Command}}', 'A=b/nginx -g'],
    ['plain', 'plain'],
  ] as const) {
    checkLogDriver('json-file', { tag })
    t.is(expandTag(tag, container('json-file', {})), expected)
  }
  for (const tag of ['{{.Nothing}}', '{{.Name', '{{nothing .Name}}'])
    t.throws(() => checkLogDriver('json-file', { tag }), { message: /^log opt tag: / }, tag)
})

test('options of log servers are taken as dockerd has them', (t) => {
  const good: [string, Record<string, string>][] = [
    ['fluentd', {}],
    ['fluentd', { 'fluentd-address': 'tls://logs.example', 'fluentd-async': 'true', 'fluentd-retry-wait': '1.5s' }],
    [
      'fluentd',
      { 'fluentd-address': 'unix:///run/fluent.sock', 'fluentd-buffer-limit': '8m', 'cache-disabled': 'true' },
    ],
    ['gelf', { 'gelf-address': 'udp://127.0.0.1:12201', 'gelf-compression-type': 'none' }],
    ['gelf', { 'gelf-address': 'tcp://[::1]:12201', 'gelf-tcp-max-reconnect': '3', 'gelf-tcp-reconnect-delay': '1' }],
  ]
  for (const [driver, options] of good) t.notThrows(() => checkLogDriver(driver, options))
  const bad: [string, Record<string, string>, RegExp][] = [
    ['gelf', {}, /gelf-address is a required parameter/],
    ['gelf', { 'gelf-address': 'http://x:1' }, /gelf-address should be in form/],
    ['gelf', { 'gelf-address': 'udp://x' }, /gelf-address should be in form/],
    ['gelf', { 'gelf-address': 'tcp://x:1', 'gelf-compression-type': 'gzip' }, /only supported with UDP/],
    ['gelf', { 'gelf-address': 'udp://x:1', 'gelf-compression-type': 'zstd' }, /invalid compression type "zstd"/],
    ['gelf', { 'gelf-address': 'udp://x:1', 'gelf-compression-level': '10' }, /whole number from -1 to 9/],
    ['fluentd', { 'fluentd-address': 'http://x' }, /invalid fluentd-address "http:\/\/x"/],
    ['fluentd', { 'fluentd-retry-wait': 'soon' }, /invalid duration "soon"/],
    ['fluentd', { 'syslog-address': 'x' }, /unknown log opt 'syslog-address' for fluentd log driver/],
    ['splunk', {}, /^logger: no log driver named 'splunk' is registered$/],
  ]
  for (const [driver, options, message] of bad) t.throws(() => checkLogDriver(driver, options), { message })
})

test('the shim gets the log destination, with the fields that dockerd sends', async (t) => {
  const gelf = await shimLog(
    container('gelf', { 'gelf-address': 'udp://127.0.0.1:12201', labels: 'com.docker.swarm.service.name' }),
    '/n',
  )
  t.is(gelf!.path, '/log')
  t.like(gelf!.forward, {
    driver: 'gelf',
    network: 'udp',
    port: 12201,
    compression: 'gzip',
    compressionLevel: 1,
    fields: {
      _container_id: 'abcdef'.repeat(10) + 'abcd',
      _container_name: 'web.1',
      _image_id: `sha256:${'12'.repeat(32)}`,
      _image_name: 'nginx:1',
      _command: 'nginx -g',
      _tag: 'abcdefabcdef',
      _created: '1970-01-01T00:00:00.000Z',
      '_com.docker.swarm.service.name': 'web',
    },
  })
  const fluentd = await shimLog(
    container('fluentd', { 'fluentd-async': 'true', tag: 'docker.{{.Name}}', env: 'A' }),
    '/n',
  )
  t.like(fluentd!.forward, {
    driver: 'fluentd',
    network: 'tcp',
    address: '127.0.0.1',
    port: 24224,
    tag: 'docker.web.1',
    async: true,
    fields: { container_name: '/web.1', A: 'b' },
  })
  const secure = { 'fluentd-address': 'tls://127.0.0.1', 'fluentd-request-ack': 'true' }
  checkLogDriver('fluentd', secure)
  t.like((await shimLog(container('fluentd', secure), '/n'))!.forward, {
    acknowledged: true,
    tls: { program: '/n/shoal-tls', name: '127.0.0.1', arguments: ['--answers'] },
  })
})
