// Where the soak's tools come from, and their versions.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

/** Docker's own clients and OpenTofu, which are small and always installed, and the scripts that need no more. */
const CLIENTS = ['docker-buildx', 'docker-cli', 'docker-compose', 'opentofu', 'terraform-provider-docker']
const CLIENT_SCRIPTS = ['compose', 'docker-buildx', 'docker-cli', 'opentofu']

/** By registry: what people install there. Each script in this folder needs some of them. */
const PACKAGES = {
  /** Programs, with micromamba, which brings their libraries along. */
  conda: [
    'python=3.12',
    'ansible',
    'cwltool',
    'dive',
    'docker-py',
    'nodejs=26',
    'prometheus',
    'rsync',
    'skopeo',
    'syft',
    'traefik',
  ],
  npm: ['gitlab-ci-local@4', 'testcontainers@12'],
} as const

/** Survives a build: some hundred megabytes. */
const ROOT = resolve('build/tools')

const nameOf = (wish: string): string => wish.replace(/[=@].*$/, '')

export function versionOf(name: string): string | null {
  const records = join(ROOT, 'env/conda-meta')
  const files = existsSync(records) ? readdirSync(records) : []
  // NAME-VERSION-BUILD.json
  const record = files.find((f) => f.replace(/-[^-]+-[^-]+$/, '') === name)
  if (record) return record.split('-').at(-2)!
  const own = join(ROOT, 'npm/node_modules', name, 'package.json')
  return existsSync(own) ? (JSON.parse(readFileSync(own, 'utf8')) as { version: string }).version : null
}

/** Only what is missing is asked for. Gives the folder. */
export function installTools(scripts: readonly string[]): string {
  const needsAll = scripts.some((name) => !CLIENT_SCRIPTS.includes(name))
  const conda = [...CLIENTS, ...(needsAll ? PACKAGES.conda : [])]
  const missing = (wishes: readonly string[]): boolean => wishes.some((w) => versionOf(nameOf(w)) === null)
  const options = { stdio: ['ignore', 'ignore', 'inherit'] as ['ignore', 'ignore', 'inherit'] }
  mkdirSync(join(ROOT, 'npm'), { recursive: true })
  if (needsAll && missing(PACKAGES.npm)) {
    writeFileSync(join(ROOT, 'npm/package.json'), '{ "private": true }\n')
    const quiet = ['--no-audit', '--no-fund', '--ignore-scripts', '--loglevel=error']
    execFileSync('npm', ['install', ...quiet, ...PACKAGES.npm], { ...options, cwd: join(ROOT, 'npm') })
  }
  if (missing(conda)) {
    const verb = existsSync(join(ROOT, 'env/conda-meta')) ? 'install' : 'create'
    const from = ['--override-channels', '-c', 'conda-forge']
    execFileSync('micromamba', [verb, '-y', '-q', '-p', join(ROOT, 'env'), ...from, ...conda], options)
  }
  return ROOT
}
