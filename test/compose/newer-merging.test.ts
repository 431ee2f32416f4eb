// What Compose 5.5.1 does in combining files, and 2.26 does not. comparison/ has found these.
import test from 'ava'
import { projectOf } from './support.js'

test('a file overrides a service that it includes, and each path starts at its own file', (t) => {
  const { services } = projectOf(
    'include: [sub/a.yaml]\nservices: { app: { image: b, ports: !reset [], volumes: ["./b:/b"] } }',
    { 'sub/a.yaml': 'services: { app: { image: a, user: www, ports: [80], volumes: ["./a:/a"] } }' },
  )
  t.like(services.app, {
    image: 'b',
    user: 'www',
    ports: undefined,
    volumes: [{ source: '/p/sub/a' }, { source: '/p/b' }],
  })
})

test('two included projects may not define a service differently', (t) => {
  const files = { 'a.yaml': 'services: { app: { image: a } }', 'b.yaml': 'services: { app: { image: b } }' }
  t.throws(() => projectOf('include: [a.yaml, b.yaml]', files), {
    message: /include\[1\]: services.app is defined differently/,
  })
})

test('an entry that a later file repeats is in the list once', (t) => {
  const file = (groups: string): string => `services: { app: { image: a, group_add: [${groups}] } }\n`
  t.deepEqual(projectOf(`${file('mail')}---\n${file('mail, news')}`).services.app!.group_add, ['mail', 'news'])
})

test("an env_file can use the variables in its service's environment", (t) => {
  const { services } = projectOf('services: { app: { image: a, env_file: vars, environment: { HOST: db } } }', {
    vars: 'URL=sql://$HOST/',
  })
  t.is(services.app!.environment!.URL, 'sql://db/')
})
