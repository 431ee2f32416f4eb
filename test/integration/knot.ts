import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

interface KnotOptions {
  readonly dir: string
  readonly address: string
  readonly ports: readonly number[]
  /** The TSIG key (hmac-sha256) that may update the zone. */
  readonly key: { readonly name: string; readonly secret: string }
}

/** Writes the files of a Knot DNS server with the zone example.com, and returns the path of its configuration. */
export function writeKnotConfig({ dir, address, ports, key }: KnotOptions): string {
  mkdirSync(dir, { recursive: true })
  writeFileSync(join(dir, 'example.com.zone'), `@ 1 SOA ns ops 1 60 60 60 1\n@ 1 NS ns\nns 1 A ${address}\n`)
  const config = [
    `server:\n  rundir: ${dir}\n  listen: [${ports.map((port) => `${address}@${port}`).join(', ')}]`,
    `database:\n  storage: ${dir}`,
    `key:\n  - id: ${key.name}\n    algorithm: hmac-sha256\n    secret: ${key.secret}`,
    `acl:\n  - id: update\n    key: ${key.name}\n    action: update`,
    `zone:\n  - domain: example.com\n    storage: ${dir}\n    acl: update\n`,
  ]
  writeFileSync(join(dir, 'knot.conf'), config.join('\n'))
  return join(dir, 'knot.conf')
}
