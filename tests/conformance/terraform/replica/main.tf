variable "changed" {
  type = bool
}

resource "aws_dynamodb_table" "global" {
  name             = "terraform-global"
  billing_mode     = "PAY_PER_REQUEST"
  hash_key         = "pk"
  stream_enabled   = true
  stream_view_type = "NEW_AND_OLD_IMAGES"

  attribute {
    name = "pk"
    type = "S"
  }

  replica {
    region_name = var.changed ? "ap-south-1" : "eu-west-1"
  }
}
