import { execFileSync } from 'node:child_process'

const SETTINGS = [
  'user.name=ann',
  'user.email=ann@example.com',
  'protocol.file.allow=always',
  'commit.gpgsign=false',
  // The results are the same whether or not the machine has Git LFS.
  'filter.lfs.process=',
  'filter.lfs.clean=',
  'filter.lfs.smudge=',
  'filter.lfs.required=false',
]

/** Runs git in a directory. @throws if it fails */
export function git(cwd: string, ...args: string[]): void {
  execFileSync('git', [...SETTINGS.flatMap((setting) => ['-c', setting]), ...args], { cwd, stdio: 'pipe' })
}

/** Commits all files of a directory, which becomes a repository if it is none. */
export function commitAll(directory: string): void {
  git(directory, 'init')
  git(directory, 'add', '--all')
  git(directory, 'commit', '--allow-empty', '--message=change')
}
