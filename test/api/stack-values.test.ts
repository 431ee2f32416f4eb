// A deploy after `secret update` or `config update`, by a deployer and with a real manager.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { selfSigned } from '../integration/gateway-lab.js'
import { Team } from './team.js'

async function setUp(t: ExecutionContext, stack: string) {
  t.timeout(240_000)
  const team = await Team.create(1)
  t.teardown(() => team.close())
  const path = (name: string): string => join(team.lab.dir, name)
  /** Returns the warnings about replaced versions. */
  const shoal = async (args: string[], input = ''): Promise<string[]> => {
    const { status, stderr } = await team.shoal('ci', args, input)
    t.is(status, 0, stderr)
    return stderr.split('\n').filter((line) => line.includes('replaces version'))
  }
  writeFileSync(path('stack.yaml'), stack)
  const deploy = (value: string, ...flags: string[]): Promise<string[]> => {
    writeFileSync(path('value'), value)
    return shoal(['stack', 'deploy', '-d', '--resolve-image', 'never', ...flags, '-c', path('stack.yaml'), 'shop'])
  }
  return { team, path, shoal, deploy }
}

for (const kind of ['secret', 'config'])
  test.serial(`a deploy warns if it undoes ${kind} update, and not if the file has that value`, async (t) => {
    const { shoal, deploy } = await setUp(
      t,
      `services: {a: {image: registry.invalid/a:1, ${kind}s: [key]}}\n${kind}s: {key: {file: value}}`,
    )
    t.deepEqual(await deploy('one'), [])
    t.deepEqual(await deploy('two'), [])
    await shoal([kind, 'update', '-d', 'shop_key.v2', '-'], 'three')
    const warning = new RegExp(`${kind} shop_key: .* replaces version 3, which "${kind} update" has set`)
    t.deepEqual(await deploy('three', '--dry-run'), [])
    t.deepEqual(await deploy('new', '--dry-run'), [])
    t.regex((await deploy('one', '--dry-run')).join(), warning)
    t.regex((await deploy('two')).join(), warning)
    t.deepEqual(await deploy('two'), [])
    t.deepEqual(await deploy('three'), [])
  })

test.serial('a deploy warns if it brings back an earlier certificate, and not if it renews one', async (t) => {
  const labels = '{shoal.domain: "shop.example.com:80", shoal.domain.tls: "secret:tls"}'
  const { team, path, shoal, deploy } = await setUp(
    t,
    `services: {a: {image: registry.invalid/a:1, deploy: {labels: ${labels}}}}\nsecrets: {tls: {file: value}}`,
  )
  const certificate = (): string => {
    selfSigned('DNS:shop.example.com', path('crt'), path('key'))
    return readFileSync(path('crt'), 'utf8') + readFileSync(path('key'), 'utf8')
  }
  await team.shoal('admin', ['stack', 'allow', 'shop', '--domain', 'shop.example.com'])
  const last = certificate()
  for (const pem of [certificate(), certificate(), last]) t.deepEqual(await deploy(pem), [])
  await shoal(['secret', 'update', '-d', 'shop_tls', '-'], certificate())
  t.regex((await deploy(last)).join(), /secret shop_tls: .* replaces version 4, which "secret update" has set/)
})

test.serial('a deploy warns if it undoes a rollback to the first version', async (t) => {
  const { shoal, deploy } = await setUp(
    t,
    'services: {a: {image: registry.invalid/a:1, secrets: [key]}}\nsecrets: {key: {file: value}}',
  )
  t.deepEqual(await deploy('one'), [])
  await shoal(['secret', 'update', '-d', 'shop_key', '-'], 'two')
  t.deepEqual(await deploy('two'), [])
  await shoal(['secret', 'rollback', '-d', 'shop_key'])
  t.regex((await deploy('two')).join(), /secret shop_key: .* replaces version 1, which "secret rollback" has set/)
})

test.serial('the removal of a version that a rollback needs warns, and the rollback names it', async (t) => {
  const { team, deploy } = await setUp(
    t,
    'services: {a: {image: registry.invalid/a:1, secrets: [key]}}\nsecrets: {key: {file: value}}',
  )
  for (const value of ['one', 'two']) await deploy(value)
  const removed = await team.shoal('ci', ['secret', 'rm', 'shop_key@1'])
  t.is(removed.status, 0)
  t.regex(removed.stderr, /can no longer be rolled back to versions that use secret shop_key@1/)
  const rollback = await team.shoal('ci', ['stack', 'rollback', '-d', 'shop', '1'])
  t.is(rollback.status, 1)
  t.regex(rollback.stderr, /secret.* shop_key/)
})

test.serial('--secret-rm takes the name of the mounted version, and of no other', async (t) => {
  const { team, shoal, deploy } = await setUp(
    t,
    'services: {a: {image: registry.invalid/a:1, secrets: [key]}}\nsecrets: {key: {file: value}}',
  )
  const afterRemoving = async (name: string): Promise<string> => {
    await shoal(['service', 'update', '-d', '--secret-rm', name, 'shop_a'])
    return (await team.shoal('ci', ['service', 'inspect', '-f', '{{json .Spec}}', 'shop_a'])).stdout
  }
  for (const value of ['one', 'two']) await deploy(value)
  t.regex(await afterRemoving('shop_key@1'), /SecretID/)
  t.notRegex(await afterRemoving('shop_key.v2'), /SecretID/)
})
