// Stores what a checkout has beside its commit, and compares the next one with that (docs/internals/projects.md, "Other checkouts"). Pure.
import { type ProjectManifest, RecordedCheckout, type VariableDigest } from '#proto'
import type { CheckoutJson } from '../../../common/api/project-plan.js'
import { isSameComposeFile } from '../../../common/rules/compose-files.js'
import { shellWord } from '../../../common/shell-word.js'
import { refusal } from './contract.js'

/** The largest size of this part of a manifest. A record and a revision have to fit into one Raft entry together. */
const BYTES_MAX = 128 * 1024

const digestList = (digests: Readonly<Record<string, string>> = {}): VariableDigest[] =>
  Object.entries(digests).map(([name, digest]) => ({ name, digest }))

/** Returns the part of the next manifest that describes its checkout. Without a description, the repository and the images stay. */
export function recordedCheckout(checkout: CheckoutJson, last: ProjectManifest | null): RecordedCheckout {
  const { gitRoots = [], privateImages = [] } = last?.checkout ?? {}
  const lasting = RecordedCheckout.create({ gitRoots, privateImages })
  if (!checkout.HasLocalFiles) return lasting
  const described = RecordedCheckout.create({
    gitRoots: [...(checkout.GitRoots ?? [])],
    leftOutFiles: [...(checkout.LeftOutFiles ?? [])],
    leftOutProfiles: [...(checkout.LeftOutProfiles ?? [])],
    earlierProfiles: [...(checkout.EarlierProfiles ?? [])],
    privateImages: [...(checkout.PrivateImages ?? [])],
    inputs: (checkout.Inputs ?? []).map(({ Name, EnvFiles, PresentPaths, MissingPaths }) => ({
      name: Name,
      envFiles: [...EnvFiles],
      presentPaths: PresentPaths,
      missingPaths: MissingPaths,
    })),
    fileDigests: digestList(checkout.FileDigests),
    envFileDigests: digestList(checkout.EnvFileDigests),
  })
  // Without the inputs and the digests of .env, the next command asks more often.
  const fitting = [described, { ...described, inputs: [], envFileDigests: [] }]
  return fitting.find((recorded) => RecordedCheckout.encode(recorded).length <= BYTES_MAX) ?? lasting
}

/** @throws conflict if another checkout than the last has its own version of an untracked Compose file */
export function checkUntrackedFiles(last: ProjectManifest, checkout: CheckoutJson): void {
  const { Origin, UntrackedFiles = [], FileDigests = {} } = checkout
  if (last.origins.at(-1) === Origin) return
  for (const path of UntrackedFiles) {
    const recorded = last.checkout?.fileDigests.find(({ name }) => isSameComposeFile(name, path))
    if (!recorded || recorded.digest === FileDigests[path]) continue
    const flags = last.files.flatMap((file) =>
      file === last.shoalFile ? [] : `-f ${shellWord(file === recorded.name ? path : file)}`,
    )
    throw refusal(
      `git does not track ${path}, and it differs from the one that another checkout has deployed: copy that one, or deploy yours with "shoal deploy ${flags.join(' ')}"`,
    )
  }
}
