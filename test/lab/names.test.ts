// Test files run beside each other, and a lab goes that is in the way of a new one of its name: each file has names and addresses of its own.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'

/** A name with the subnet behind it, as calls and options have them. */
const LAB = /'([a-z][a-z0-9]{0,7})',\s*(?:subnet(?::| =) )?(?:'([1-9]\d*\.\d+\.\d+)'|SUBNET)/g

test('no two test files have labs of one name, or at the same addresses', (t) => {
  const owners = new Map<string, string>()
  const files = readdirSync('test', { recursive: true, encoding: 'utf8' }).filter((f) => f.endsWith('.ts'))
  for (const file of files)
    for (const [, name, subnet] of readFileSync(join('test', file), 'utf8').matchAll(LAB))
      for (const own of [`name ${name}`, `subnet ${subnet ?? file}`]) {
        t.is(owners.get(own) ?? file, file, own)
        owners.set(own, file)
      }
  // One that is found by each way of writing it.
  for (const name of ['idrn', 'idr', 'userns', 'idws', 'tlsapi', 'manual', 'compose'])
    t.true(owners.has(`name ${name}`), name)
})
