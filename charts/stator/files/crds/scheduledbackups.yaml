# Generated from operator/resources/src/crd by `cargo run --bin crdgen`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
    stator.dev/schema-release: "6000"
  name: scheduledbackups.stator.dev
spec:
  group: stator.dev
  names:
    categories:
    - stator
    kind: ScheduledBackup
    plural: scheduledbackups
    shortNames:
    - ddbschedule
    singular: scheduledbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspend
      name: Suspend
      type: boolean
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.lastScheduleTime
      name: Last-Run
      type: date
    - jsonPath: .status.lastGoodBackupTime
      name: Last-Good
      type: date
    - jsonPath: .status.nextScheduleTime
      name: Next-Run
      type: string
    - jsonPath: .spec.timeZone
      name: Time-Zone
      priority: 1
      type: string
    - jsonPath: .status.tables
      name: Tables
      priority: 1
      type: integer
    - jsonPath: .status.backups
      name: Backups
      priority: 1
      type: integer
    - jsonPath: .status.verifiedAt
      name: Verified
      priority: 1
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Makes a Backup of each of its tables at set times, and removes old ones.
        properties:
          spec:
            description: When and of which tables backups are made.
            properties:
              immediate:
                description: Make the first backups at once.
                type: boolean
              keep:
                description: "Which of its backups stay. Absent: all. The last good backup of a table always stays."
                properties:
                  days:
                    description: Keeps backups for so many days.
                    format: int64
                    maximum: 36500.0
                    minimum: 1.0
                    type: integer
                  newest:
                    description: Keeps so many good backups of each table.
                    format: int64
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: "keep: needs newest or days"
                  rule: has(self.newest) || has(self.days)
              schedule:
                description: |-
                  Five cron fields: minute, hour, day of the month, month, day of the week. Or `@hourly`, `@daily`, `@weekly`, `@monthly`,
                  `@yearly`.
                maxLength: 256
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: "schedule: needs five cron fields, such as 0 2 * * *"
                  rule: self.startsWith('@') || self.trim().split(' ').filter(f, f != '').size() == 5
              storageCluster:
                description: "The `StorageCluster` that holds the tables, as `NAME` or `NAMESPACE/NAME`. Absent: `default`."
                maxLength: 104
                minLength: 1
                pattern: ^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z]([-a-z0-9]{0,38}[a-z0-9])?$
                type: string
              suspend:
                description: While it is true, the operator makes no backups and removes none. Afterwards it makes up for the last run that was missed.
                type: boolean
              tableNames:
                description: Names of tables in the DynamoDB API. They need no `Table` object.
                items:
                  maxLength: 255
                  minLength: 3
                  pattern: ^[a-zA-Z0-9_.-]+$
                  type: string
                maxItems: 1000
                type: array
              tableSelector:
                description: Selects `Table` objects of this namespace by their labels. Without this and `tableNames`, all of them are selected.
                properties:
                  matchExpressions:
                    description: Conditions that its labels must meet.
                    items:
                      description: A condition for one label.
                      properties:
                        key:
                          description: Name of the label.
                          type: string
                        operator:
                          description: How the label is compared with `values`.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: For `In` and `NotIn`.
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                    maxItems: 100
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that an object must have.
                    type: object
                type: object
              timeZone:
                description: "Name of the time zone of `schedule`, such as `Europe/Berlin`. Absent: UTC."
                maxLength: 64
                minLength: 1
                type: string
              verifyEveryDays:
                description: Restore a new backup of each table for a check, at least every so many days.
                format: int64
                maximum: 365.0
                minimum: 1.0
                type: integer
            required:
            - schedule
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of the schedule.
            properties:
              backups:
                default: 0
                description: Number of `Backup` objects of this schedule.
                format: int64
                type: integer
              conditions:
                description: The state of the object. `kubectl wait --for=condition=Ready` waits for `Ready`.
                items:
                  description: One condition of an object, in the form that ACK and `kubectl wait` expect.
                  properties:
                    lastTransitionTime:
                      description: When `status` last changed, RFC 3339.
                      format: date-time
                      type: string
                    message:
                      description: What has happened, for people.
                      type: string
                    observedGeneration:
                      description: The generation of the spec that this condition was written for.
                      format: int64
                      type: integer
                    reason:
                      description: One word for the reason, for programs.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Name of the condition, such as `Ready`, `Available` or `Degraded`.
                      type: string
                  required:
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastGoodBackupTime:
                description: Every table has a good backup that is at least as young.
                format: date-time
                type: string
              lastScheduleTime:
                description: When the last run was due.
                format: date-time
                type: string
              nextScheduleTime:
                description: When the next run is due. Absent while the schedule is suspended.
                format: date-time
                type: string
              observedGeneration:
                description: The generation of the spec that the operator has seen when it wrote this status.
                format: int64
                type: integer
              tables:
                default: 0
                description: Number of tables in the last look.
                format: int64
                type: integer
              timetable:
                description: The times in force. A run that was due before they were set is not made up for.
                properties:
                  schedule:
                    description: "`spec.schedule` and its time zone."
                    type: string
                  since:
                    description: Since when they hold.
                    format: date-time
                    type: string
                required:
                - schedule
                - since
                type: object
              verifiedAt:
                description: Every table has a backup whose check succeeded then or later.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: ScheduledBackup
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 52 characters, so that the names of its Backups fit"
          rule: self.metadata.name.size() <= 52
    served: true
    storage: true
    subresources:
      status: {}
