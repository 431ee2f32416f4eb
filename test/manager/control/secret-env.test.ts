// Secrets as environment variables: what the label means, and what the managers refuse.

import test from 'ava'
import { ContainerSpec, FileTarget, ObjectKind, type SecretReference, SecretSpec, type ServiceSpec } from '#proto'
import { checkLabelSupport } from '../../../src/cli/service/label-support.js'
import { applySecretEnvFlags } from '../../../src/cli/service/secret-env.js'
import { SECRET_ENV_LABEL as LABEL, secretEnvironment, secretVariables } from '../../../src/common/rules/secret-env.js'
import { ControlLab, named, spec } from './lab.js'

const reference = (secretName: string, target: string, secretId = secretName): SecretReference => ({
  secretId,
  secretName,
  target: FileTarget.create({ name: target }),
})
const secret = (data: string | Buffer): SecretSpec =>
  SecretSpec.create({ annotations: named('pw'), data: Buffer.from(data) })
const user = (id: string, label = 'PW=pw', env: string[] = []): ServiceSpec =>
  spec({}, { labels: { [LABEL]: label }, secrets: [reference('pw', 'pw', id)], env })
const environment = (...values: string[]): string[] =>
  secretEnvironment(values.map((value) => ({ name: 'A', secretName: 'a', data: Buffer.from(value) })))

async function labWith(data: string | Buffer): Promise<{ lab: ControlLab; id: string }> {
  const lab = await ControlLab.create()
  return { lab, id: (await lab.create({ secret: secret(data) })).object!.secret!.id }
}

test('a value loses only a byte order mark and one final line end', (t) => {
  t.deepEqual(environment('x\n', '\ufeffx\r\n', ' é=$y\nz\n\n', '\n'), ['A=x', 'A=x', 'A= é=$y\nz\n', 'A='])
})

test('the limit counts all variables with their names', (t) => {
  t.notThrows(() => environment('x'.repeat(131069)))
  t.throws(() => environment('x'.repeat(131070)), { message: /131073 bytes, and the limit is 131072/ })
  t.throws(() => environment('x'.repeat(70000), 'x'.repeat(70000)), { code: 'badSecretValue' })
})

test('an entry names a target, or else a secret', (t) => {
  const secrets = [
    reference('a', 'b'),
    reference('b', '/etc/b'),
    reference('s_c.v2', 'x'),
    reference('d', 'y'),
    reference('d', 'z', 'd1'),
  ]
  const indexes = (label: string): number[] =>
    secretVariables(
      ContainerSpec.create({ secrets, labels: { [LABEL]: label, 'com.docker.stack.namespace': 's' } }),
    ).map((v) => v.index)
  t.deepEqual(indexes('A=a, B=b\nC=/etc/b,D=c,E=/run/secrets/z,'), [0, 0, 1, 2, 4])
  t.throws(() => indexes('A=d'), { message: /several secrets/ })
})

for (const [title, data] of Object.entries({
  'NUL byte': 'hunter2\0',
  'not valid UTF-8': Buffer.from('hunter2\xff', 'latin1'),
  'the limit is': 'hunter2'.repeat(20000),
}))
  test(`a service, a new version and a rollback are refused: ${title}`, async (t) => {
    const message = (text: string): boolean => text.includes(title) && !text.includes('hunter2')
    const { lab, id } = await labWith(data)
    const current = (): string => lab.store.view().byName('secret', 'pw')!.id
    const update = (value: string | Buffer, rollback = false): Promise<unknown> =>
      lab.update(ObjectKind.KIND_SECRET, current(), { secret: secret(value) }, { newData: true, rollback })
    await t.throwsAsync(lab.service(user(id)), { message })
    const service = await lab.service(user(id, ''))
    await t.throwsAsync(lab.update(ObjectKind.KIND_SERVICE, service.id, { service: user(id) }), { message })
    await update('good')
    await lab.update(ObjectKind.KIND_SERVICE, service.id, { service: user(current()) })
    const state = (): unknown => [...lab.store.view().list('secret'), ...lab.store.view().list('service')]
    const before = state()
    await t.throwsAsync(update(data), { message })
    await t.throwsAsync(update('', true), { message: /^service web: secret pw cannot be the variable PW/ })
    t.deepEqual(state(), before)
  })

test('a label that cannot be applied is refused', async (t) => {
  const { lab, id } = await labWith('x')
  for (const [service, message] of [
    [user(id, '1A=pw'), /invalid entry "1A=pw"/],
    [user(id, 'A=pw,A=pw'), /given twice/],
    [user(id, 'A=pw', ['A=1']), /--env-rm A/],
    // Rights are checked for mounts, so the label must not reach a secret without one.
    [spec({}, { labels: { [LABEL]: 'DB_PASSWORD=pw' } }), /has no secret with the target or name "pw":/],
    [spec({ annotations: named('web', { [LABEL]: 'A=pw' }) }), /--container-label/],
  ] as const)
    await t.throwsAsync(lab.service(service), { message })
  await t.throwsAsync(lab.service(user(id, 'mine')), { message: /VARIABLE=SECRET/ })
})

test('the flags edit the label, and name the secrets that have to be mounted', async (t) => {
  const template = { ContainerSpec: { Labels: { [LABEL]: 'A=a,B=a,C=a' }, Secrets: [{ SecretName: 'a' }] } }
  t.deepEqual(applySecretEnvFlags(template, { secretEnvAdd: ['A=b', 'D=a', 'E=b'], secretEnvRm: ['B'] }), ['b'])
  t.is(template.ContainerSpec.Labels[LABEL], 'A=b,C=a,D=a,E=b')
  const dockerd = { get: async <T>() => ({ Components: [{ Name: 'Engine', Version: '28.0.0' }] }) as T }
  await t.throwsAsync(checkLabelSupport(dockerd, [{ spec: { TaskTemplate: template } }]), { message: /would ignore/ })
  applySecretEnvFlags(template, { secretEnvRm: ['A', 'C', 'D', 'E'] })
  t.false(LABEL in template.ContainerSpec.Labels)
  t.throws(() => applySecretEnvFlags(template, { secretEnv: ['a'] }), { message: /write VARIABLE=SECRET/ })
})
