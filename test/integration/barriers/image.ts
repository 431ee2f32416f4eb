import { execFileSync } from 'node:child_process'
import { cpSync, realpathSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { requireProgram } from '../../support/skip.js'
import { succeeds } from '../backup-kit.js'
import { postgresBin, postgresFiles, withLibraries } from '../operations/image.js'
import { type Lab, webImage } from '../support.js'

/** Returns the files of this machine that the image needs, and the directories of its programs. @throws if one is missing */
export function hostPrograms(): { files: string[]; directories: string[] } {
  const backend = join(
    execFileSync(requireProgram('git'), ['--exec-path'], { encoding: 'utf8' }).trim(),
    'git-http-backend',
  )
  const programs = [...['redis-server', 'redis-cli', 'git'].map(requireProgram), backend].map((path) =>
    join(realpathSync(dirname(path)), path.slice(path.lastIndexOf('/'))),
  )
  return {
    files: [
      ...new Set(
        [...postgresFiles(), ...withLibraries(programs), join(dirname(backend), 'git')].map((path) => resolve(path)),
      ),
    ],
    directories: [...new Set([postgresBin(), ...programs.map(dirname)])],
  }
}

/** Builds the application's image on the first host, pushes it to the lab's registry, and returns its name. */
export async function pushImage(lab: Lab, { files, directories }: ReturnType<typeof hostPrograms>): Promise<string> {
  const [host, context, tag] = [lab.host('m1'), join(lab.plan.dir, 'context'), `${lab.plan.registry}/app:1`]
  cpSync('test/integration/barriers/image', context, { recursive: true })
  const archive = ['--create', '--dereference', '--hard-dereference', '--file', join(context, 'programs.tar')]
  execFileSync('tar', [...archive, '-C', '/', ...files.map((path) => path.slice(1))])
  const args = [`BASE_IMAGE=${await webImage(lab, host)}`, `PROGRAM_PATH=${directories.join(':')}`]
  await succeeds(host, ['build', '--quiet', '--tag', tag, ...args.map((arg) => `--build-arg=${arg}`), context])
  await succeeds(host, ['push', '--quiet', tag])
  return tag
}
