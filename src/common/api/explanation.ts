/** The response of `GET /shoal/services/{id}/explain`. */
export interface ExplanationJson {
  readonly ServiceID: string
  readonly Name: string
  readonly Remarks: readonly string[]
  readonly Tasks: readonly TaskExplanationJson[]
}

export interface TaskExplanationJson {
  readonly TaskID: string
  /** The service's name, a dot, and the slot or node. */
  readonly Name: string
  readonly State: string
  readonly Why: string
  readonly ExitedTaskID?: string
  /** Only for the first pending task, or if one task was asked for. */
  readonly Nodes: readonly {
    readonly NodeID: string
    readonly Hostname: string
    readonly Fits: boolean
    readonly TasksOfService: number
    readonly Tasks: number
    readonly IsFailing: boolean
    readonly Filters: readonly { readonly Filter: string; readonly Fits: boolean; readonly Numbers: string }[]
  }[]
}
