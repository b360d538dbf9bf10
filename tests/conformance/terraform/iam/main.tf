variable "changed" {
  type = bool
}

data "aws_iam_policy_document" "tables" {
  statement {
    actions   = [var.changed ? "dynamodb:DescribeLimits" : "dynamodb:ListTables"]
    resources = ["*"]
  }
}

data "aws_iam_policy" "read" {
  name = "AmazonDynamoDBReadOnlyAccess"
}

resource "aws_iam_policy" "tables" {
  name   = "terraform-tables"
  policy = data.aws_iam_policy_document.tables.json
}

resource "aws_iam_user" "app" {
  name                 = "terraform-app"
  permissions_boundary = data.aws_iam_policy.read.arn
  force_destroy        = true
  tags                 = { stage = var.changed ? "second" : "first" }
}

resource "aws_iam_access_key" "app" {
  user = aws_iam_user.app.name
}

resource "aws_iam_group" "apps" {
  name = "terraform-apps"
}

resource "aws_iam_user_group_membership" "app" {
  user   = aws_iam_user.app.name
  groups = [aws_iam_group.apps.name]
}

resource "aws_iam_group_policy_attachment" "tables" {
  group      = aws_iam_group.apps.name
  policy_arn = aws_iam_policy.tables.arn
}

resource "aws_iam_openid_connect_provider" "ci" {
  url            = "https://issuer.example"
  client_id_list = var.changed ? ["stator", "other"] : ["stator"]
}

resource "aws_iam_role" "ci" {
  name                 = "terraform-ci"
  description          = var.changed ? "second" : "first"
  max_session_duration = var.changed ? 7200 : 3600
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRoleWithWebIdentity"
      Principal = { Federated = aws_iam_openid_connect_provider.ci.arn }
      Condition = { StringEquals = { "issuer.example:sub" = var.changed ? "release" : "main" } }
    }]
  })
}

resource "aws_iam_role_policy" "ci" {
  role   = aws_iam_role.ci.id
  policy = data.aws_iam_policy_document.tables.json
}

resource "aws_iam_role_policy_attachment" "ci" {
  role       = aws_iam_role.ci.name
  policy_arn = data.aws_iam_policy.read.arn
}
