import { execFileSync } from 'node:child_process'
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { succeeds } from '../backup-kit.js'
import { postgresBin, postgresFiles, withLibraries } from '../operations/image.js'
import { type Lab, webImage } from '../support.js'

/** The scripts in image/stores. */
export type Store = 'file' | 'postgres' | 'mariadb' | 'sqlite'

/** What each store needs of this machine. */
const FILES: Readonly<Record<Store, () => string[]>> = {
  file: () => [],
  postgres: () => [...postgresFiles(), join(postgresBin(), 'pg_amcheck'), join(postgresBin(), '../lib/amcheck.so')],
  mariadb: () => installed('mariadb-server', ['/usr/sbin/mariadbd', '/usr/bin/mariadb']),
  sqlite: () => installed('sqlite3', ['/usr/bin/sqlite3']),
}

/** Builds the application's image on the first host, and returns its name. The other hosts fetch it from each other. */
export async function buildImage(lab: Lab, stores: readonly Store[]): Promise<string> {
  const [host, context, tag] = [lab.host('m1'), join(lab.plan.dir, 'context'), `${lab.plan.registry}/app:1`]
  cpSync('test/integration/volume-failover/image', context, { recursive: true })
  const files = new Set(stores.flatMap((store) => FILES[store]()).map((path) => path.slice(1)))
  const archive = join(context, 'databases.tar')
  execFileSync('tar', ['--create', '--dereference', '--file', archive, '-C', '/', '--files-from=/dev/null', ...files])
  const args = [`BASE_IMAGE=${await webImage(lab, host)}`]
  if (stores.includes('postgres')) args.push(`POSTGRES_BIN=${postgresBin()}`)
  await succeeds(host, ['build', '--quiet', '--tag', tag, ...args.map((arg) => `--build-arg=${arg}`), context])
  return tag
}

function installed(debianPackage: string, programs: readonly string[]): string[] {
  if (!programs.every(existsSync)) throw new Error(`${programs[0]} is not installed: apt install ${debianPackage}`)
  return withLibraries(programs)
}
