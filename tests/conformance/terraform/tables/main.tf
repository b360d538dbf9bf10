# No provider block: the endpoint, the Region and the key come from the environment.

variable "changed" {
  type = bool
}

data "aws_caller_identity" "current" {}

resource "aws_dynamodb_table" "orders" {
  name             = "terraform-orders"
  billing_mode     = "PAY_PER_REQUEST"
  hash_key         = "pk"
  range_key        = "sk"
  stream_enabled   = true
  stream_view_type = var.changed ? "NEW_IMAGE" : "KEYS_ONLY"

  tags = {
    account = data.aws_caller_identity.current.account_id
    stage   = var.changed ? "second" : "first"
  }

  dynamic "attribute" {
    for_each = ["pk", "sk", "placed", var.changed ? "state" : "shop"]
    content {
      name = attribute.value
      type = "S"
    }
  }

  local_secondary_index {
    name            = "by-placed"
    range_key       = "placed"
    projection_type = "KEYS_ONLY"
  }

  global_secondary_index {
    name            = var.changed ? "by-state" : "by-shop"
    projection_type = "ALL"

    key_schema {
      attribute_name = var.changed ? "state" : "shop"
      key_type       = "HASH"
    }
  }

  ttl {
    attribute_name = "expires"
    enabled        = true
  }

  point_in_time_recovery {
    enabled = var.changed
  }
}

resource "aws_dynamodb_table" "settings" {
  name           = "terraform-settings"
  hash_key       = "pk"
  read_capacity  = var.changed ? 20 : 10
  write_capacity = 10

  attribute {
    name = "pk"
    type = "S"
  }
}

resource "aws_dynamodb_table_item" "fruit" {
  table_name = aws_dynamodb_table.settings.name
  hash_key   = "pk"

  item = jsonencode({
    pk    = { S = "fruit" }
    names = { SS = var.changed ? ["apple", "fig"] : ["fig", "pear"] }
  })
}

# The provider puts the account into the id of this resource.
resource "aws_dynamodb_contributor_insights" "settings" {
  table_name = aws_dynamodb_table.settings.name
}

resource "aws_appautoscaling_target" "writes" {
  service_namespace  = "dynamodb"
  resource_id        = "table/${aws_dynamodb_table.settings.name}"
  scalable_dimension = "dynamodb:table:WriteCapacityUnits"
  min_capacity       = 10
  max_capacity       = var.changed ? 200 : 100

  tags = {
    stage = var.changed ? "second" : "first"
  }
}

resource "aws_appautoscaling_policy" "writes" {
  name               = "writes"
  policy_type        = "TargetTrackingScaling"
  service_namespace  = "dynamodb"
  resource_id        = aws_appautoscaling_target.writes.resource_id
  scalable_dimension = aws_appautoscaling_target.writes.scalable_dimension

  target_tracking_scaling_policy_configuration {
    target_value = var.changed ? 50 : 70

    predefined_metric_specification {
      predefined_metric_type = "DynamoDBWriteCapacityUtilization"
    }
  }
}

resource "aws_appautoscaling_scheduled_action" "morning" {
  name               = "morning"
  service_namespace  = "dynamodb"
  resource_id        = aws_appautoscaling_target.writes.resource_id
  scalable_dimension = aws_appautoscaling_target.writes.scalable_dimension
  schedule           = "cron(0 8 ? * MON-FRI *)"
  timezone           = "Europe/Berlin"
  start_time         = "2100-01-01T00:00:00Z"

  scalable_target_action {
    min_capacity = var.changed ? 60 : 50
  }
}
