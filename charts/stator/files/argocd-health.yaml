# Teaches Argo CD the health of Stator's objects:
#   kubectl patch configmap argocd-cm --namespace=argocd --patch-file=argocd-health.yaml
data:
  resource.customizations.health.stator.dev_Table: &health |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function holds(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end
    local ready = conditions["Ready"]
    if ready ~= nil and ready.reason == "Paused" then
      return {status = "Suspended", message = ready.message}
    end
    if ready == nil or status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "waiting for the operator"}
    end
    for _, name in ipairs({"DataLost", "Degraded"}) do
      if holds(name) then
        return {status = "Degraded", message = conditions[name].message}
      end
    end
    if holds("Hibernated") then
      return {status = "Suspended", message = ready.message}
    end
    return {status = holds("Ready") and "Healthy" or "Progressing", message = ready.message}
  resource.customizations.health.stator.dev_AccessKey: *health
  resource.customizations.health.stator.dev_Backup: *health
  resource.customizations.health.stator.dev_DaxCluster: *health
  resource.customizations.health.stator.dev_GlobalTable: *health
  resource.customizations.health.stator.dev_Migration: *health
  resource.customizations.health.stator.dev_Policy: *health
  resource.customizations.health.stator.dev_RestGateway: *health
  resource.customizations.health.stator.dev_Role: *health
  resource.customizations.health.stator.dev_ScheduledBackup: *health
  resource.customizations.health.stator.dev_StorageCluster: *health
  resource.customizations.health.stator.dev_Trigger: *health
