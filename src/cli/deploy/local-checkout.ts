// What a deploy knows about the checkout that it runs in (docs/internals/projects.md, "Other checkouts").
import type { ManifestJson, ProjectRecordJson } from '../../common/api/project.js'
import { checkoutOrigin } from './checkout-origin.js'
import { gitFailure, gitState, isInRepository } from './git.js'
import { isAncestor, rootCommits } from './git-history.js'

/** The project's directory on this machine, and its commit if it has one. */
export interface LocalCheckout extends Partial<Pick<ManifestJson, 'GitCommit'>> {
  readonly directory: string
  /** Identifies the directory, also after it was renamed. */
  readonly origin: string
  /**
   * `first`: no checkout has deployed the stack. `last`: this one has deployed last, or the record does not say which has.
   * `other`: another one has.
   */
  readonly role: 'first' | 'last' | 'other'
  /** Whether the directory is in a repository that git can read. */
  readonly hasGit: boolean
  /** Git's message if it cannot read the repository, or "". */
  readonly gitFailure: string
  /** The commits without a parent. Empty unless the checkout has the whole history. */
  readonly roots: readonly string[]
}

/** Describes the checkout in a directory. `record` is that of the stack that it deploys. */
export function inspectCheckout(directory: string, record: ProjectRecordJson | null): LocalCheckout {
  const { origin } = checkoutOrigin(directory)
  const { GitCommit } = gitState(directory)
  const failure = GitCommit ? '' : gitFailure(directory)
  const isLast = (record?.Checkout?.Origin || origin) === origin
  return {
    directory,
    origin,
    role: !record?.Manifest.Files.length ? 'first' : isLast ? 'last' : 'other',
    ...(GitCommit && { GitCommit }),
    hasGit: isInRepository(directory) && failure === '',
    gitFailure: failure,
    roots: GitCommit ? rootCommits(directory) : [],
  }
}

/** Whether a record is of the checkout's repository. Null if one of the two histories is not known well enough. */
export function sharesHistory(
  { directory, GitCommit, roots }: LocalCheckout,
  record: ProjectRecordJson,
): boolean | null {
  const recorded = record.Checkout?.GitRoots ?? []
  if (roots.some((root) => recorded.includes(root))) return true
  // A shallow clone leaves the recorded roots as they are, also after the history was rewritten.
  if (GitCommit && isAncestor(directory, record.Manifest.GitCommit)) return true
  return roots.length > 0 && recorded.length > 0 ? false : null
}
